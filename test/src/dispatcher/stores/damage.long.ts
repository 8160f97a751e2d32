import { test } from 'node:test';
import { everyPage } from './damaged-files.js';

test('rejects the store or reports the lost range when any page is zeroed', (context) => everyPage(context, 1));
