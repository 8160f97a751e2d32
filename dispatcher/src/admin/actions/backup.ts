import { TrunklineError } from '@trunkline/proto';
import { hex } from '../../core/hex.js';
import type { AdminContext } from '../context.js';
import type { Fields } from '../input.js';
import type { Action } from '../operation.js';

/** @limit One read of a backup | {bytes} | The rest follows in the next read. */
const MAX_PART = 256 * 1024;

const backup = {
  description: 'ID of the backup, as returned by "startBackup".',
  type: 'string',
  maxLength: 64,
  required: true,
} as const;

/** The actions of an online backup. None of them takes a path: the client writes the file. */
export const backupActions: Readonly<Record<string, Action>> = {
  startBackup: {
    right: 'backup',
    at: 'broker',
    ignoresFilter: true,
    summary: 'Takes a snapshot of the queue store, to be read with "readBackup". Commits continue meanwhile.',
    inputs: {
      allowBehind: {
        description:
          'Accept a copy of replicated queues that cannot catch up. The result then has the reason in "behind".',
        type: 'boolean',
        default: false,
      },
    },
    run: startBackup,
  },
  readBackup: {
    right: 'backup',
    at: 'broker',
    ignoresFilter: true,
    auditsOnlyFailures: true,
    summary: 'Returns a part of the snapshot in Base64.',
    inputs: {
      backup,
      offset: { description: 'Position of the part, in bytes.', type: 'integer', minimum: 0, required: true },
      length: {
        description: 'Size of the part, in bytes.',
        type: 'integer',
        minimum: 1,
        maximum: MAX_PART,
        default: MAX_PART,
      },
    },
    run: async ({ queues }, { backup: id, offset, length }) => ({
      data: await queues.backups.read(id as string, offset as number, length as number),
    }),
  },
  endBackup: {
    right: 'backup',
    at: 'broker',
    summary: 'Releases the snapshot.',
    inputs: {
      backup,
      completed: { description: 'Whether the client has saved the whole backup.', type: 'boolean', default: false },
    },
    run: async ({ queues }, { backup: id, completed }) => ({
      ended: queues.backups.end(id as string, completed as boolean),
    }),
  },
};

async function startBackup(
  { core, queues, cluster, homes, version }: AdminContext,
  { allowBehind }: Fields,
): Promise<object> {
  const otherHomes = [...homes.others].sort();
  if (cluster !== undefined && queues.store === undefined && !homes.isStandby) {
    const advice = otherHomes.length === 0 ? '' : `; the nodes that store queues are ${otherHomes.join(', ')}`;
    throw new TrunklineError('OPTION_INVALID', `node ${cluster.self} has no "dataDirectory" to back up${advice}`);
  }
  const id = hex(core.context.random.bytes(16));
  const started = await queues.backups.start(id);
  if (started.behind !== undefined && allowBehind !== true) {
    queues.backups.end(id, false);
    throw new TrunklineError('STORE_LOCKED', `the copy may be behind: ${started.behind}`, { retryable: true });
  }
  return {
    backup: id,
    ...started,
    version,
    damages: queues.damages.length,
    memoryQueues: [...queues.all()].filter(({ queue }) => !queue.durable && queue.depth > 0).length,
    ...(cluster !== undefined && { node: cluster.self, otherHomes }),
  };
}
