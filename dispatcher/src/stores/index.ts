export * from '../queues/storage/store.js';
export * from './memory.js';
export { MemoryImage } from './memory-image.js';
export { type SqliteOptions, SqliteStore } from './sqlite/index.js';
