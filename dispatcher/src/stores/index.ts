export {
  type Chunk,
  type Commit,
  type Damage,
  type Store,
  type StoreContents,
  StoreDamage,
} from '../queues/storage/store.js';
export { type BackupHeader, encodeBackup } from './backup-file.js';
export { MemoryStore } from './memory.js';
export { MemoryImage } from './memory-image.js';
export { storeFiles, type UnpackedBackup, unpackBackup } from './restore.js';
export { SqliteStore } from './sqlite/index.js';
