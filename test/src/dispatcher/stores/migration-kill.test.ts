import { test } from 'node:test';
import { killMigration } from './migration-kill.js';

test('a migration of 400 queues survives kill -9, over 3 rounds', (context) => killMigration(context, 400, 3));
