import { openDatabase } from './database.ts';
import { serve } from './services.ts';

const { TRUNKLINE_DISPATCHER, TRUNKLINE_TOKEN, DATA_DIRECTORY } = process.env;
const database = openDatabase(DATA_DIRECTORY || 'data/production');
const { worker, stop } = await serve(TRUNKLINE_DISPATCHER || 'tcp://127.0.0.1:7400', TRUNKLINE_TOKEN, database);

// The dispatcher has refused or ended the worker, for example because its token was revoked.
worker.on('end', ({ message }) => {
  console.error(`The worker has ended: ${message}`);
  process.exit(1);
});
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => stop().then(() => process.exit()));
console.log(`Backend ready (pid ${process.pid})`);
