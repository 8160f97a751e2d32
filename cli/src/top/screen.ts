import { writeSync } from 'node:fs';
import { stdout } from '../output.js';

const ENTER = '\x1b[?1049h\x1b[?25l\x1b[?7l\x1b[2J';
const LEAVE = '\x1b[0m\x1b[?7h\x1b[?25h\x1b[?1049l';

/** Signals that terminate the process immediately unless they are handled. */
const fatalSignals: readonly NodeJS.Signals[] = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGABRT', 'SIGUSR2'];

/**
 * Full-screen terminal output. Only changed lines are redrawn, and frames are skipped while a write is pending, so a
 * slow connection shows the latest state. The terminal is restored on every kind of exit except SIGKILL.
 */
export class Screen {
  private shown: string[] = [];
  private next: readonly string[] | undefined = undefined;
  private writing = false;
  private active = false;
  /** Restores the terminal on exit, and before an uncaught exception is printed. */
  private readonly restore = () => this.leaveNow();
  private readonly killed = (signal: NodeJS.Signals) => {
    // If the signal has another listener, leave the shutdown to that listener.
    if (process.listenerCount(signal) > 1) return;
    this.leaveNow();
    process.off(signal, this.killed);
    process.kill(process.pid, signal);
  };

  constructor(
    private readonly onKeys: (input: string) => void,
    private readonly onResized: () => void,
  ) {}

  get columns(): number {
    return Math.max(20, process.stdout.columns || 80);
  }

  get rows(): number {
    return Math.max(6, process.stdout.rows || 24);
  }

  open(): void {
    process.on('exit', this.restore);
    process.on('uncaughtExceptionMonitor', this.restore);
    // Register this signal listener first, so that it can see whether other listeners exist before they remove
    // themselves.
    for (const signal of fatalSignals) process.prependListener(signal, this.killed);
    process.stdin.setEncoding('utf8');
    process.stdin.on('data', this.onKeys);
    process.stdout.on('resize', this.resized);
    this.enter();
  }

  private enter(): void {
    this.active = true;
    process.stdin.setRawMode(true);
    process.stdin.resume();
    this.shown = [];
    stdout.write(ENTER);
  }

  private readonly resized = () => {
    this.shown = [];
    stdout.write('\x1b[2J');
    this.onResized();
  };

  draw(lines: readonly string[]): void {
    this.next = lines;
    if (!this.writing) void this.write();
  }

  private async write(): Promise<void> {
    this.writing = true;
    while (this.next !== undefined && this.active) {
      const lines = this.next;
      this.next = undefined;
      let text = '';
      for (let row = 0; row < Math.max(lines.length, this.shown.length); row++) {
        const line = lines[row] ?? '';
        // Erase the terminal line before writing its text. Erasing afterwards would remove the last character of a line
        // that fills the screen width.
        if (line !== this.shown[row]) text += `\x1b[${row + 1};1H\x1b[K${line}\x1b[0m`;
      }
      this.shown = [...lines];
      stdout.write(text);
      if (!(await stdout.written())) break;
    }
    this.writing = false;
  }

  /** Handles Ctrl-Z: restores the terminal for the shell until the process is resumed. */
  suspend(): void {
    this.leaveNow();
    process.once('SIGCONT', () => {
      this.enter();
      this.onResized();
    });
    process.kill(process.pid, 'SIGTSTP');
  }

  /** Restores the terminal synchronously, because the process may be about to exit. */
  private leaveNow(): void {
    if (!this.active) return;
    this.active = false;
    try {
      process.stdin.setRawMode(false);
    } catch {
      // Ignore the error, which means that the terminal has already been closed.
    }
    for (let attempt = 0; attempt < 100; attempt++) {
      try {
        writeSync(1, LEAVE);
        return;
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') return;
      }
    }
  }

  async close(): Promise<void> {
    await stdout.written();
    this.leaveNow();
    process.stdin.off('data', this.onKeys);
    process.stdin.pause();
    process.stdout.off('resize', this.resized);
    process.off('exit', this.restore);
    process.off('uncaughtExceptionMonitor', this.restore);
    for (const signal of fatalSignals) process.off(signal, this.killed);
  }
}
