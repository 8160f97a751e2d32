import type { SpawnOptions } from 'node:child_process';
import type { RunningCommand, SourceIo } from '../io.js';
import { ProcessGroup } from './process-group.js';
import { Watchdog } from './watchdog.js';

export const requestVariables = (code: number, params: string | undefined) => ({
  TRUNKLINE_PARAMS: params ?? '{}',
  TRUNKLINE_CODE: String(code),
});

/** Starts commands, and keeps track of them until they have exited. */
export class Launcher {
  onExit = () => {};
  private readonly running = new Set<RunningCommand>();
  /** The running commands that have been signaled to exit. */
  private readonly stopping = new Set<RunningCommand>();
  private readonly watchdog: Watchdog;

  constructor(
    killAfterMs: number,
    private readonly stderr: 'pipe' | 'inherit',
    private readonly io?: SourceIo,
  ) {
    this.watchdog = new Watchdog(killAfterMs);
  }

  /** Number of commands that have not exited yet. */
  get processes(): number {
    return this.running.size;
  }

  get isStopping(): boolean {
    return this.stopping.size > 0;
  }

  /** @throws TrunklineError REFUSED if the command cannot be started. */
  async start(program: string, args: string[], options: Pick<SpawnOptions, 'env' | 'cwd'>): Promise<RunningCommand> {
    const piped: SpawnOptions = { ...options, stdio: ['ignore', 'pipe', this.stderr] };
    const command = await (this.io?.startCommand(program, args, options) ??
      ProcessGroup.start(program, args, piped, this.watchdog));
    const { stdout, stderr, exited, gone } = command;
    this.running.add(command);
    void gone.then(() => {
      this.running.delete(command);
      this.stopping.delete(command);
      this.onExit();
    });
    const stop = () => {
      command.stop();
      if (this.running.has(command)) this.stopping.add(command);
    };
    return { stdout, stderr, exited, gone, stop };
  }

  /** Resolves when all commands have exited. They must have been stopped. */
  async close(): Promise<void> {
    await Promise.all([...this.running].map(({ gone }) => gone));
    this.watchdog.close();
  }

  /** Kills all commands synchronously, for use in a process exit handler. */
  killAll(): void {
    for (const command of this.running) if (command instanceof ProcessGroup) command.kill();
  }
}
