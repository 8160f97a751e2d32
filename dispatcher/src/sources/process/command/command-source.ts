import { type payload, TrunklineError } from '@trunkline/proto';
import type { CommandServiceDefinition } from '../../kinds/command.js';
import type { Outlet } from '../outlet.js';
import type { Leave, Source, SourceSetting } from '../source.js';
import { fillText } from '../templates.js';
import { CommandService } from './command-service.js';
import { RepeatedCommand } from './repeated-command.js';

/** Delay between SIGTERM and SIGKILL when a command is stopped, in ms. */
const KILL_AFTER = 5000;

/** Runs the command of a service once per stream, as `trunkline provide` does. */
export class CommandSource implements Source<CommandServiceDefinition, Promise<Leave>> {
  private readonly service: CommandService;
  private starting = 0;

  private constructor(
    { command, env, directory }: CommandServiceDefinition,
    private readonly setting: SourceSetting,
  ) {
    // A command's arguments have no fields that start with "$", so the command service does not know their escape.
    const args = command.slice(1).map((argument) => argument.replaceAll(/\{(\{\$[A-Za-z_][\w.-]*\})\}/g, '$1'));
    this.service = new CommandService(
      { command: fillText(command[0]!, {}), args, env, directory, retries: true },
      KILL_AFTER,
    );
  }

  static open(definition: CommandServiceDefinition, setting: SourceSetting): CommandSource {
    return new CommandSource(definition, setting);
  }

  async join(service: CommandServiceDefinition, outlet: Outlet): Promise<Leave> {
    const { subscription } = outlet;
    if (service.every === undefined) return this.start(service, () => this.service.handle(subscription));
    outlet.expectState();
    const start = () => this.start(service, () => this.service.start(subscription));
    const repeated = new RepeatedCommand(service, outlet, this.setting, start);
    await repeated.begin();
    return () => repeated.stop();
  }

  /** Starts a command within `maxProcesses`. */
  private async start<T>({ maxProcesses }: CommandServiceDefinition, launch: () => Promise<T>): Promise<T> {
    const { statistics, context } = this.setting;
    while (this.service.processes + this.starting >= maxProcesses) {
      // A command whose subscribers have left must not cause a refusal while it exits.
      const exit = this.service.nextExit();
      if (exit === undefined)
        throw new TrunklineError('LIMIT_EXCEEDED', statistics.failed(`already running ${maxProcesses} commands`));
      await exit;
    }
    this.starting++;
    try {
      const started = await launch();
      statistics.requests++;
      return started;
    } catch (error) {
      if (!(error instanceof TrunklineError)) throw error;
      throw new TrunklineError(error.code, statistics.failed(context.redact(error.message)));
    } finally {
      this.starting--;
    }
  }

  figures(): Partial<payload.SourceFigures> {
    return { connections: this.service.processes };
  }

  /** Resolves when all commands have exited. The subscriptions must have ended. */
  close(): Promise<void> {
    return this.service.close();
  }
}
