export {
  type Chunk,
  type Commit,
  type Damage,
  type Store,
  type StoreContents,
  StoreDamage,
  type StoredQueue,
} from '../queues/storage/store.js';
export { MemoryStore } from './memory.js';
export { MemoryImage } from './memory-image.js';
export { type SqliteOptions, SqliteStore } from './sqlite/index.js';
