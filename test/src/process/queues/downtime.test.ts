import { test } from 'node:test';
import { runWithoutAmqp, spanDeadlines } from './downtime.js';

test('deadlines that pass during a downtime follow their rules, also after a start without AMQP', () =>
  spanDeadlines('SIGKILL', runWithoutAmqp));
