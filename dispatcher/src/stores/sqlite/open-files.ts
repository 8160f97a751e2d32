import { statSync } from 'node:fs';
import { join } from 'node:path';
import { TrunklineError } from '@trunkline/proto/errors';

/** The coarsest resolution of file times, in milliseconds. Changes within it can have the same time. */
const TIME_RESOLUTION = 2000;

const statOf = (path: string) => statSync(path, { bigint: true, throwIfNoEntry: false });
const fileAt = (path: string) => ({ path, opened: statOf(path) });
type OpenFile = ReturnType<typeof fileAt>;

/** Notices that a path no longer leads to an open file. Writes to such a file still succeed, but a restart loses them. */
export class OpenFiles {
  private readonly database: OpenFile;
  private readonly log: OpenFile;
  /** A change time of the directory at which it contained the log. */
  private verified: number | undefined = undefined;

  constructor(private readonly directory: string) {
    this.database = fileAt(join(directory, 'queues.db'));
    this.log = fileAt(join(directory, 'queues.db-wal'));
  }

  /** @throws TrunklineError STORE_FAILED */
  check(): void {
    this.verified = undefined;
    this.checkBeforeWrite();
  }

  /**
   * Skips the log while its directory is unchanged. Once the log's times have been read, Linux updates them with the next
   * write, which slows down the commit.
   * @throws TrunklineError STORE_FAILED
   */
  checkBeforeWrite(): void {
    checkFile(this.database);
    const changed = statSync(this.directory).ctimeMs;
    if (changed === this.verified) return;
    const isSettled = Date.now() - changed > TIME_RESOLUTION;
    checkFile(this.log);
    if (isSettled) this.verified = changed;
  }
}

function checkFile({ path, opened }: OpenFile): void {
  const found = statOf(path);
  if (opened === undefined || (found?.ino === opened.ino && found.dev === opened.dev)) return;
  const advice = 'save the stored messages with trunkline backup, then stop the dispatcher and restore that backup';
  throw new TrunklineError(
    'STORE_FAILED',
    `${path} was ${found === undefined ? 'deleted or moved' : 'replaced'}: ${advice}`,
  );
}
