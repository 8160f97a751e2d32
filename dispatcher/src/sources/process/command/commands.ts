import { encodeParams, onAbort, TrunklineError } from '@trunkline/proto/internal';
import { Throttle } from '../../../access/throttle.js';
import { readErrorOutput } from '../../error-output.js';
import type { CommandServiceDefinition } from '../../kinds/command.js';
import type { Exited, RunningCommand } from '../io.js';
import { Line } from '../line.js';
import type { Outlet } from '../outlet.js';
import { SourceError, type SourceSetting } from '../source.js';
import { fillText } from '../templates.js';
import { Triage } from '../triage.js';
import { fillArguments } from './arguments.js';
import { Launcher, requestVariables } from './launcher.js';

/** Delay between SIGTERM and SIGKILL when a command is stopped, in ms. */
const KILL_AFTER = 5000;
/** Time for which a line of standard error is not logged again, in ms, and the most lines that are logged in it. */
const REPEAT_AFTER = 60_000;
const MAX_LINES = 10_000;

export interface Run extends RunningCommand {
  /** Resolves with true at the first error output, or with false when it ends without any. */
  readonly hasErrors: Promise<boolean>;
}

/** Starts a command that has waited for `maxProcesses`, or with an error, rejects it. */
type Turn = (error?: unknown) => void;

export const describeExit = ({ exit, message }: Exited): string => `the command ${message || `exited with ${exit}`}`;

export const paramsText = (params: unknown): string | undefined =>
  params === undefined ? undefined : new TextDecoder().decode(encodeParams(params));

/** Starts the command of one service, and logs its error output. */
export class Commands {
  readonly launcher: Launcher;
  private readonly logged: Throttle;
  private readonly waiting = new Line<Turn>();
  private readonly triage: Triage<Turn>;
  private starting = 0;

  constructor(
    private readonly service: CommandServiceDefinition,
    private readonly setting: SourceSetting,
  ) {
    this.launcher = new Launcher(KILL_AFTER, 'pipe', setting.context.io);
    this.launcher.onExit = () => this.admit();
    this.triage = new Triage<Turn>(this.waiting, setting, '"maxProcesses"');
    this.logged = new Throttle(setting.context.clock, REPEAT_AFTER, MAX_LINES);
  }

  /** @throws TrunklineError REFUSED if a param is missing or unsafe as an argument. */
  argumentsOf(params: unknown): string[] {
    return fillArguments(this.service.command.slice(1), params, { $now: Date.now() });
  }

  /**
   * Waits until one more command may run, and starts it.
   * @throws TrunklineError LIMIT_EXCEEDED or REFUSED, or the reason of the signal.
   */
  startWithinLimit(outlet: Outlet, signal?: AbortSignal): Promise<Run> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const unlisten = signal && onAbort(signal, () => turn(signal.reason));
      const turn: Turn = (error) => {
        unlisten?.();
        this.waiting.delete(turn);
        if (error === undefined) {
          this.triage.start(turn);
          this.starting++;
          resolve(this.start(outlet.subscription.params).finally(() => this.starting--));
        } else {
          this.triage.delete(turn);
          reject(error);
        }
      };
      this.waiting.add(turn);
      this.triage.add(turn, [outlet]);
      this.admit();
    });
  }

  private admit(): void {
    const { launcher, waiting, triage } = this;
    const { maxProcesses } = this.service;
    for (;;) {
      triage.review();
      const turn = waiting.first ?? triage.spare;
      if (turn === undefined) return;
      if (launcher.processes + this.starting < maxProcesses) turn();
      // A command whose subscribers have left must not cause a refusal while it exits.
      else if (launcher.isStopping) return;
      else turn(new TrunklineError('LIMIT_EXCEEDED', `already running ${maxProcesses} commands`));
    }
  }

  /** @throws TrunklineError REFUSED if the command cannot be started. */
  async start(params: unknown): Promise<Run> {
    const { command, code, directory: cwd } = this.service;
    const env = { ...process.env, ...this.service.env, ...requestVariables(code, paramsText(params)) };
    const running = await this.launcher.start(fillText(command[0]!, {}), this.argumentsOf(params), { env, cwd });
    this.setting.statistics.requests++;
    return { ...running, hasErrors: new Promise((resolve) => void this.logErrors(running.stderr, resolve)) };
  }

  /** Describes an exception of `start` without secrets. */
  problemOf(error: unknown): string {
    if (error instanceof TrunklineError || error instanceof SourceError)
      return this.setting.context.redact(error.message);
    throw error;
  }

  private async logErrors(stderr: AsyncIterable<Uint8Array>, report: (hasErrors: boolean) => void): Promise<void> {
    const { context, statistics } = this.setting;
    await readErrorOutput(stderr, context.redact, (text) => {
      report(true);
      context.trace?.('stderr', text);
      if (this.logged.allows(text))
        context.log.warn({ source: statistics.name, text }, 'error output of the sources process');
    });
    report(false);
  }
}
