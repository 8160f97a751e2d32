import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { memoryWithSlowSubscriber, slowAmongFast } from './fixtures/slow-consumer.js';

test('a slow subscriber does not affect fast subscribers and receives exact gap counts', () => slowAmongFast(5000));

test('the backlog of a slow subscriber uses bounded dispatcher memory', requires('linux'), () =>
  memoryWithSlowSubscriber(60_000, 48 * 2 ** 20),
);
