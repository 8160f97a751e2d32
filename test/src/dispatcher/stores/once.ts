// Writes one record to the store in the given directory, and prints the shared libraries that the process has loaded.
import { SqliteStore } from '@trunkline/dispatcher/internal/stores';
import { commit, put } from './helpers.js';

const store = new SqliteStore({ directory: process.argv[2]! });
await store.open();
await store.commit(commit({ put: put({ key: 'value' }) }));
if (process.report === undefined) throw new Error('process.report is not available');
const { sharedObjects } = process.report.getReport() as { sharedObjects: string[] };
for (const name of sharedObjects) console.log(name);
await store.close();
