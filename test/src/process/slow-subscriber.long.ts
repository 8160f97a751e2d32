import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { memoryWithSlowSubscriber, slowAmongFast } from './fixtures/slow-consumer.js';

test('a slow subscriber does not affect fast subscribers over 50,000 messages', () => slowAmongFast(50_000));

test('the backlog of a slow subscriber uses bounded memory over 600 MB of traffic', requires('linux'), () =>
  memoryWithSlowSubscriber(600_000, 48 * 2 ** 20),
);
