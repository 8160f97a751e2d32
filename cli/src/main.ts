import { run } from './run.js';

const exit = await run(process.argv.slice(2));
// Set `exitCode` instead of calling `process.exit`, which would truncate pending output. A failed write has set it too.
process.exitCode = exit || process.exitCode;
