import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { until } from './wait.js';

const binary = fileURLToPath(new URL('../../../cli/bin/trunkline.js', import.meta.url));
const LIMIT = 60_000;

/** A shell in a real terminal (tmux), for running `trunkline` interactively. */
export class TerminalSession {
  private readonly socket = `trunkline-${randomUUID()}`;

  private constructor() {}

  static start(context: TestContext, columns = 80, rows = 24): TerminalSession {
    const session = new TerminalSession();
    session.tmux('new-session', '-d', '-x', String(columns), '-y', String(rows), 'ulimit -c 0; PS1=ready: exec sh');
    context.after(() => session.tmux('kill-server'));
    return session;
  }

  private tmux(...args: string[]): string {
    const env = { ...process.env, TMUX: '', TERM: 'screen', LC_ALL: 'C.UTF-8' };
    return execFileSync('tmux', ['-L', this.socket, '-f', '/dev/null', ...args], { encoding: 'utf8', env });
  }

  /** Types a command line that runs `trunkline`. */
  run(...args: string[]): void {
    this.type(`${process.execPath} ${binary} ${args.join(' ')}`);
    this.press('Enter');
  }

  type(text: string): void {
    this.tmux('send-keys', '-l', text);
  }

  press(...keys: string[]): void {
    this.tmux('send-keys', ...keys);
  }

  resize(columns: number, rows: number): void {
    this.tmux('resize-window', '-x', String(columns), '-y', String(rows));
  }

  /** Copies all further terminal output to a file. */
  record(file: string): void {
    this.tmux('pipe-pane', `cat > '${file}'`);
  }

  get lines(): string[] {
    return this.tmux('capture-pane', '-p').split('\n').slice(0, -1);
  }

  /** Whether the alternate screen is active and whether the cursor is visible. */
  get state(): { readonly alternate: boolean; readonly cursor: boolean } {
    const [alternate, cursor] = this.tmux('display-message', '-p', '#{alternate_on} #{cursor_flag}').trim().split(' ');
    return { alternate: alternate === '1', cursor: cursor === '1' };
  }

  /** Device path of the terminal, such as `/dev/pts/3`. */
  get tty(): string {
    return this.tmux('display-message', '-p', '#{pane_tty}').trim();
  }

  async shows(pattern: RegExp): Promise<string> {
    let text = '';
    const matches = () => {
      text = this.lines.join('\n');
      return pattern.test(text);
    };
    await until(matches, `the terminal shows ${pattern}`, LIMIT).catch((error: Error) => {
      throw new Error(`${error.message}\n${text}`);
    });
    return text;
  }
}
