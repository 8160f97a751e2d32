import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { assertConforms } from './suite.js';

test('the TypeScript SDKs pass every conformance case', async () => {
  await assertConforms([process.execPath, fileURLToPath(new URL('drivers/typescript.js', import.meta.url))]);
});
