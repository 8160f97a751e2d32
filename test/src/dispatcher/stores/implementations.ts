import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { MemoryStore, SqliteStore } from '@trunkline/dispatcher/internal/stores';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { SeededRandom } from '../../support/memory-link.js';
import { SimulatedDisk } from '../../support/simulated-store.js';
import type { Implementation } from './contract.js';

export const memory: Implementation = {
  name: 'memory',
  survives: false,
  place: () => ({ store: () => new MemoryStore() }),
};

export const simulated: Implementation = {
  name: 'simulated',
  survives: true,
  place: () => {
    const disk = new SimulatedDisk(new SeededRandom(), (_, run) => setImmediate(run));
    return { store: () => disk.attach() };
  },
};

export const sqlite: Implementation = {
  name: 'sqlite',
  survives: true,
  place: (context) => {
    const directory = mkdtempSync(join(temporaryFolder(context), 'store-'));
    return { store: () => new SqliteStore({ directory, logBytes: 256 * 1024, reserveBytes: 64 * 1024 }) };
  },
};
