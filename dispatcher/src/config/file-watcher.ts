import { stat } from 'node:fs/promises';

/** Interval between two checks of the files, in milliseconds. */
const POLL_MS = 500;

/**
 * Reports changes to files by polling. Unlike `fs.watch`, polling works on network file systems and follows symbolic
 * links that are replaced, which is how Kubernetes and certbot renew a file.
 */
export class FileWatcher {
  /** The version of each file at the previous check. */
  private seen = new Map<string, string>();
  /** The version of each file that `onChange` has handled. */
  private handled = new Map<string, string>();
  private timer: NodeJS.Timeout | undefined = undefined;

  /**
   * @param onChange Called with all files that were the same in two successive checks, so that a file is not read while
   * it is being written. Resolves with false to be called again after the next check, and must not reject. The first
   * call does not mean that a file has changed.
   */
  constructor(
    private readonly paths: () => readonly string[],
    private readonly onChange: (settled: readonly string[]) => Promise<boolean>,
  ) {}

  /** Starts polling if there are files to watch. Call this method again when the list of files has changed. */
  update(): void {
    if (this.paths().length === 0) this.stop();
    else this.timer ??= setTimeout(() => void this.check(), POLL_MS).unref();
  }

  stop(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
  }

  private async check(): Promise<void> {
    const { timer } = this;
    const versions = await Promise.all(this.paths().map(async (path) => [path, await versionOf(path)] as const));
    const settled = versions.filter(([path, version]) => version === this.seen.get(path));
    this.seen = new Map(versions);
    if (this.timer === timer && settled.some(([path, version]) => version !== this.handled.get(path))) {
      if (await this.onChange(settled.map(([path]) => path))) this.handled = new Map(settled);
    }
    if (this.timer === timer) timer?.refresh();
  }
}

function versionOf(path: string): Promise<string> {
  return stat(path).then(
    ({ dev, ino, size, mtimeMs, ctimeMs }) => `${dev} ${ino} ${size} ${mtimeMs} ${ctimeMs}`,
    () => 'missing',
  );
}
