// The home's store passes the contract of all stores. Each reopening is a takeover by a node with an empty directory.

import type { Store } from '@trunkline/dispatcher/internal/stores';
import { TrunklineError } from '@trunkline/proto';
import type { Replica } from '../../../dispatcher/dist/replication/replica.js';
import { contract } from '../dispatcher/stores/contract.js';
import { MemoryDisk } from '../sim/replication/memory-copy.js';
import { MemoryLog } from '../sim/replication/memory-log.js';
import { claim, startReplica } from './local-replica.js';

/** Adapts a replica to the interface of a store, which is created before it is opened. */
function storeOf(start: () => Replica): Store {
  let replica: Replica | undefined;
  let home: Store | undefined;
  const opened = async <T>(use: (store: Store) => Promise<T>) => {
    if (home === undefined) throw new TrunklineError('STORE_FAILED', 'the store is not open');
    return use(home);
  };
  return {
    async open() {
      replica ??= start();
      home ??= await claim(replica);
      return home.open();
    },
    commit: (commit) => opened((store) => store.commit(commit)),
    read: (...request) => opened((store) => store.read(...request)),
    usage: () => opened((store) => store.usage()),
    async close() {
      await home?.close();
      await replica?.close();
    },
  };
}

contract({
  name: 'log',
  survives: true,
  place: () => {
    const log = new MemoryLog(64 * 1024, 2 ** 40);
    return {
      store: () =>
        storeOf(() =>
          startReplica(
            log.client(),
            new MemoryDisk().location(async () => {}),
          ),
        ),
    };
  },
});
