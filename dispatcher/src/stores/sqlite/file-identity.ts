import { statSync } from 'node:fs';
import { TrunklineError } from '@trunkline/proto/errors';

const statOf = (path: string) => statSync(path, { bigint: true, throwIfNoEntry: false });

/** Notices that a path no longer leads to an open file. Writes to such a file still succeed, but a restart loses them. */
export class FileIdentity {
  private readonly opened: ReturnType<typeof statOf>;

  constructor(private readonly path: string) {
    this.opened = statOf(path);
  }

  /** @throws TrunklineError STORE_FAILED */
  check(): void {
    const { opened, path } = this;
    const found = statOf(path);
    if (opened === undefined || (found?.ino === opened.ino && found.dev === opened.dev)) return;
    const advice = 'save the stored messages with trunkline backup, then stop the dispatcher and restore that backup';
    throw new TrunklineError(
      'STORE_FAILED',
      `${path} was ${found === undefined ? 'deleted or moved' : 'replaced'}: ${advice}`,
    );
  }
}
