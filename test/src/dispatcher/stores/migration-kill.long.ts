import { test } from 'node:test';
import { killMigration } from './migration-kill.js';

test('a migration of 2,000 queues survives kill -9, over 25 rounds', (context) => killMigration(context, 2000, 25));
