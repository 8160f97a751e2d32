import { randomUUID } from 'node:crypto';
import { accessSync, constants, lstatSync, statfsSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { BackupHeader } from '@trunkline/dispatcher/internal/stores';
import { bytesText } from '@trunkline/dispatcher/internal/words';
import { printable, type TrunklineError } from '@trunkline/proto/internal';
import type { Client } from '@trunkline/subscriber/core';
import type { Command, Input } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { toJson } from '../json.js';
import { writeFailure } from '../new-file.js';
import { printError, stdout } from '../output.js';
import { TransferProgress } from '../progress.js';
import { moveIntoPlace, withScratchPath } from '../scratch-path.js';
import { interruptible } from '../signals.js';
import { adminOptions, adminRequest, withClient } from './admin.js';

const PART_BYTES = 256 * 1024;
/** Number of parts requested ahead, which hides the network's round trip. */
const READ_AHEAD = 3;
/** Bytes written between flushes. One large flush at the end would keep the dispatcher's snapshot open meanwhile. */
const FLUSH_BYTES = 64 * 1024 * 1024;
const TIMEOUT_MS = 15_000;
/** Time to wait for the dispatcher to release the snapshot, which it also does automatically later. */
const END_TIMEOUT_MS = 2000;
/**
 * Time for which a request is retried. It is longer than the dispatcher's timeout for a stalled backup, so a new backup
 * can replace one.
 */
const RETRY_MS = 10_000;
const RETRY_EVERY_MS = 200;

/** The result of the `startBackup` action. */
interface Snapshot extends BackupHeader {
  readonly backup: string;
  readonly damages: number;
  readonly memoryQueues: number;
  readonly behind?: string;
  readonly otherHomes?: readonly string[];
}

export const backup: Command = {
  name: 'backup',
  summary: 'save the queues and AMQP definitions of a running dispatcher to a file',
  operands: 'FILE',
  count: { min: 1, max: 1 },
  options: {
    force: { help: 'replace FILE if it exists, once the new backup is complete' },
    ...adminOptions,
    json: { help: 'print the result as JSON' },
    timeout: { value: 'DURATION', help: 'timeout for each part of the backup (default: 15s)' },
    node: {
      value: 'NAME',
      help: 'cluster node whose store to back up (default: the home node, or one of its standbys)',
    },
  },
  details: `The backup contains every message that was confirmed before the command started. Publishing and consuming
continue meanwhile. This command writes FILE, not the dispatcher, and FILE appears only when it is complete. Use - for
standard output. Requires the "backup" permission. If standard error is a terminal, a progress line is shown.

Exit codes: 1 FILE cannot be written, 3 request rejected, 4 timeout.`,
  async run(input) {
    const file = input.operands[0]!;
    checkTarget(file, input);
    return withClient(input, 'backup', (client) =>
      interruptible(async (signal) => {
        const snapshot = await new Download(client, input, signal).save(file);
        report(snapshot, file, input);
        return Exit.OK;
      }),
    );
  },
};

const exists = (file: string) =>
  new Failure(Exit.FAILED, `${file} already exists: choose another name, or use --force to replace it`);

/** Rejects an unusable target before the dispatcher does any work. */
function checkTarget(file: string, input: Input): void {
  if (file === '') throw new Failure(Exit.USAGE, 'FILE must not be empty');
  if (file === '-') {
    if (input.flag('json')) throw new Failure(Exit.USAGE, '--json cannot be used when FILE is standard output');
    if (process.stdout.isTTY) throw new Failure(Exit.USAGE, 'a backup is binary: redirect standard output');
    return;
  }
  try {
    const found = lstatSync(file, { throwIfNoEntry: false });
    if (file.endsWith('/') || found?.isFile() === false)
      throw new Failure(Exit.FAILED, `${file} is not a regular file: name a file, or use - for standard output`);
    if (found !== undefined && !input.flag('force')) throw exists(file);
    accessSync(dirname(file), constants.W_OK);
  } catch (error) {
    throw writeFailure(file, error);
  }
}

/** Pulls a snapshot from the dispatcher. */
class Download {
  constructor(
    private readonly client: Client,
    private readonly input: Input,
    private readonly signal: AbortSignal,
  ) {}

  async save(file: string): Promise<Snapshot> {
    const { encodeBackup } = await import('@trunkline/dispatcher/internal/stores');
    const snapshot = (await this.request({ do: 'startBackup', allowBehind: true })) as Snapshot;
    const progress = new TransferProgress('backup');
    let completed = false;
    try {
      const contents = encodeBackup(snapshot, this.parts(snapshot, progress));
      if (file === '-') await this.writeOutput(contents);
      else await writeFile(file, contents, snapshot.bytes, this.input.flag('force'));
      completed = true;
      return snapshot;
    } catch (error) {
      throw writeFailure(file, error);
    } finally {
      progress.stop();
      const params = { do: 'endBackup', backup: snapshot.backup, node: snapshot.node, completed };
      await this.client.request(0, { params, timeoutMs: END_TIMEOUT_MS }).catch(() => undefined);
    }
  }

  private async *parts({ backup, bytes, node }: Snapshot, progress: TransferProgress): AsyncGenerator<Uint8Array> {
    const requested: Promise<object>[] = [];
    for (let received = 0, offset = 0; received < bytes;) {
      for (; requested.length < READ_AHEAD && offset < bytes; offset += PART_BYTES) {
        const part = this.request({ do: 'readBackup', backup, node, offset, length: PART_BYTES });
        // Ignore later failures, because only the first one is reported.
        part.catch(() => {});
        requested.push(part);
      }
      const part = Buffer.from(((await requested.shift()) as { data: string }).data, 'base64');
      if (part.length !== Math.min(PART_BYTES, bytes - received))
        throw new Failure(Exit.FAILED, `the dispatcher sent an incomplete part at offset ${received}`);
      received += part.length;
      progress.update('copying', received, bytes);
      yield part;
    }
  }

  /** Sends a request, and retries it while a rate limit or another backup is in the way. */
  private async request(params: object): Promise<object> {
    for (const deadline = performance.now() + RETRY_MS; ; await sleep(RETRY_EVERY_MS)) {
      try {
        return await this.untilAborted(adminRequest(this.client, this.input, params, TIMEOUT_MS));
      } catch (error) {
        const { code } = ((error as Error).cause ?? {}) as Partial<TrunklineError>;
        if ((code !== 'STORE_LOCKED' && code !== 'LIMIT_EXCEEDED') || performance.now() > deadline) throw error;
      }
    }
  }

  /**
   * Rejects when the operation is aborted. `Promise.race` with a long-lived promise would keep every result in memory.
   */
  private untilAborted<T>(work: Promise<T>): Promise<T> {
    const { signal } = this;
    return new Promise((resolve, reject) => {
      const abort = () => reject(signal.reason);
      if (signal.aborted) abort();
      signal.addEventListener('abort', abort);
      work.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort));
    });
  }

  private async writeOutput(contents: AsyncIterable<Uint8Array>): Promise<void> {
    for await (const part of contents) {
      stdout.write(part);
      if (!(await this.untilAborted(stdout.written())))
        throw new Failure(Exit.FAILED, 'standard output was closed before the backup was complete');
    }
  }
}

async function writeFile(file: string, contents: AsyncIterable<Uint8Array>, bytes: number, replace: boolean) {
  // Check first, because the file may share its disk with the store, and filling that disk would block publishers. Some
  // network file systems report no size at all.
  const { bavail, bsize, blocks } = statfsSync(dirname(file));
  if (blocks > 0 && bavail * bsize < bytes) {
    const sizes = `the backup needs ${bytesText(bytes)}, but the disk has ${bytesText(bavail * bsize)} free`;
    throw new Failure(Exit.FAILED, `cannot write ${file}: ${sizes}`);
  }
  const partial = join(dirname(file), `.trunkline-backup-${randomUUID()}`);
  await withScratchPath(partial, async () => {
    const handle = await open(partial, 'wx', 0o600);
    try {
      let unflushed = 0;
      for await (const part of contents) {
        await handle.writeFile(part);
        unflushed += part.length;
        if (unflushed < FLUSH_BYTES) continue;
        await handle.datasync();
        unflushed = 0;
      }
      await handle.sync();
    } finally {
      await handle.close();
    }
    if (!(await moveIntoPlace(partial, file, replace))) throw exists(file);
  });
}

function report(snapshot: Snapshot, file: string, input: Input): void {
  const { bytes, date, version, node, damages, memoryQueues, behind, otherHomes = [] } = snapshot;
  const store = node === undefined ? 'the store' : `the store of node ${node}`;
  const summary = printable(`backed up ${store} as of ${new Date(date).toISOString()} (${bytesText(bytes)})`);
  if (file === '-') printError(summary);
  else if (input.flag('json')) stdout.json(toJson({ file, bytes, date, version, node, damages, behind, otherHomes }));
  else stdout.line(`${summary} to ${printable(file)}`);
  if (behind !== undefined) printError(`the copy may be behind and lack the latest confirmed messages: ${behind}`);
  if (memoryQueues > 0) printError(`the messages of in-memory queues are not in the backup (queues: ${memoryQueues})`);
  if (damages > 0) printError('parts of the store are damaged, so restoring this backup requires --allow-damage');
  if (otherHomes.length > 0)
    printError(`the queues of other nodes are not in the backup: repeat it with --node for ${otherHomes.join(', ')}`);
}
