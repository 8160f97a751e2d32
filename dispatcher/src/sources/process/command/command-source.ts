import { type payload, TrunklineError } from '@trunkline/proto/internal';
import { parseDuration } from '../../../options/units.js';
import { keepsResults } from '../../changed-values.js';
import { COMMAND_TIMEOUT, type CommandServiceDefinition } from '../../kinds/command.js';
import { Budget } from '../budget.js';
import { BudgetQueue } from '../budget-queue.js';
import type { Outlet } from '../outlet.js';
import type { Fetcher } from '../poll/fetcher.js';
import { Poller } from '../poll/poller.js';
import type { Leave, Source, SourceSetting } from '../source.js';
import { CommandFeed } from './command-feed.js';
import { CommandPass } from './command-pass.js';
import { Commands, paramsText, type Run } from './commands.js';

/** A command has no budget. Its starts are limited by `maxProcesses`, by its interval and by the backoff. */
const NO_BUDGET = { requests: 2e9, per: 1000, burst: 1e9 };
/** @limit Polled params of a command | {count} | Rejected */
const MAX_POLLS = 100_000;
const GRACE = 30_000;

const limitsOf = ({ maxProcesses, timeout = parseDuration(COMMAND_TIMEOUT)! }: CommandServiceDefinition) => ({
  concurrency: maxProcesses,
  maxUrls: MAX_POLLS,
  grace: GRACE,
  timeout,
});

/** Polls the command of a service, or runs it once per stream. */
export class CommandSource implements Source<CommandServiceDefinition, Leave | Promise<Leave>> {
  private readonly commands: Commands;
  private readonly queue: BudgetQueue;
  readonly poller: Poller<CommandServiceDefinition>;
  private readonly limits: Fetcher['limits'];
  private readonly retained = { bytes: 0 };

  constructor(
    private service: CommandServiceDefinition,
    private readonly setting: SourceSetting,
  ) {
    const { context, statistics, permit } = setting;
    this.limits = limitsOf(service);
    this.commands = new Commands(service, setting);
    this.queue = new BudgetQueue(new Budget(context.clock, NO_BUDGET, permit), setting);
    const fetcher: Fetcher<CommandServiceDefinition> = {
      context,
      statistics,
      queue: this.queue,
      limitedBy: '"maxProcesses"',
      limits: this.limits,
      identify: ({ params }) => paramsText(params) ?? '{}',
      begin: (target) => new CommandPass(this.commands, target, fetcher),
    };
    this.poller = new Poller(fetcher, setting);
  }

  join(service: CommandServiceDefinition, outlet: Outlet): Leave | Promise<Leave> {
    this.checkParams(outlet.subscription.params);
    if (service.every !== undefined) return this.poller.join(service, outlet);
    const { commands, queue, retained, setting } = this;
    const run = (first?: Run): Leave => {
      const feed = new CommandFeed(service, outlet, { ...setting, commands, queue, retained }, first);
      return () => feed.close();
    };
    if (outlet.wasMoved) return run();
    return commands.startWithinLimit(outlet, outlet.subscription.signal).then(run, (error) => {
      if (outlet.subscription.over) return () => {};
      if (outlet.hasWorked) return run();
      throw this.refusalOf(error);
    });
  }

  renew(service: CommandServiceDefinition): boolean {
    if (!keepsResults(this.service, service)) return false;
    this.service = service;
    Object.assign(this.limits, limitsOf(service));
    this.poller.reconfigured();
    return true;
  }

  figures(): Partial<payload.SourceFigures> {
    return { connections: this.commands.launcher.processes, ...this.poller.figures() };
  }

  /** Resolves when all commands have exited. The subscriptions must have ended. */
  close(): Promise<void> {
    this.poller.close();
    this.queue.close();
    return this.commands.launcher.close();
  }

  private checkParams(params: unknown): void {
    try {
      this.commands.argumentsOf(params);
    } catch (error) {
      throw this.refusalOf(error);
    }
  }

  private refusalOf(error: unknown): TrunklineError {
    const reason = this.setting.statistics.failed(this.commands.problemOf(error));
    return new TrunklineError((error as TrunklineError).code, reason);
  }
}
