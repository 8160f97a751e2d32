import type { Client, GapEvent } from '@trunkline/subscriber/core';
import { connectionOptions, openClient } from './client.js';
import type { Input, Options } from './command.js';
import { Exit } from './exit.js';
import { MessageOutput, outputOptions } from './message-output.js';
import { printError, stdout } from './output.js';
import { onSignal } from './signals.js';

/** Time without a response or message after which a hint is printed, in milliseconds. */
export const QUIET_MS = 1000;

export const watchOptions = {
  count: { value: 'N', help: 'exit after N messages' },
  timeout: { value: 'DURATION', help: 'exit if the dispatcher is unavailable or does not respond for this long' },
  ...outputOptions,
  ...connectionOptions,
} as const satisfies Options;

/**
 * Shared lifecycle of `sub` and `consume`. The command exits when it has finished, on a signal, when the output pipe
 * closes, or on timeout.
 */
export class Watch {
  readonly client: Client;
  readonly output: MessageOutput;
  /** Number of messages after which the command exits. */
  readonly maxMessages: number;
  /** Whether the command is exiting and must not print anything more. */
  over = false;
  private readonly timeout: number | undefined;
  private timeoutTimer: NodeJS.Timeout | undefined;
  private readonly finished = Promise.withResolvers<number>();

  constructor(input: Input, name: string) {
    this.output = new MessageOutput(input);
    this.maxMessages = input.integer('count', 1) ?? Number.POSITIVE_INFINITY;
    this.timeout = input.duration('timeout');
    this.client = openClient(input, name);
  }

  /** The dispatcher address or addresses, for use in messages. */
  get where(): string {
    return this.client.connection.address;
  }

  /**
   * @param quiet Called once if no dispatcher is reachable shortly after the start.
   * @param leave Cleanup to run before the connection is closed.
   */
  async run(begin: () => void, quiet: () => void, leave?: () => Promise<void>): Promise<number> {
    const off = onSignal(() => this.finish(Exit.OK));
    const unanswered = setTimeout(() => {
      if (this.client.state === 'disconnected' && !this.over) quiet();
    }, QUIET_MS);
    stdout.whenClosed(() => this.finish(Exit.OK));
    this.startTimeout();
    try {
      begin();
      return await this.finished.promise;
    } finally {
      this.over = true;
      clearTimeout(unanswered);
      clearTimeout(this.timeoutTimer);
      await leave?.();
      await this.client.close();
      off();
    }
  }

  finish(exit: number): void {
    this.over = true;
    this.finished.resolve(exit);
  }

  /** Starts or restarts the `--timeout` timer for a response or a reconnection. */
  startTimeout(): void {
    if (this.timeout === undefined) return;
    clearTimeout(this.timeoutTimer);
    this.timeoutTimer = setTimeout(() => {
      printError(`TIMEOUT: no response from ${this.where} within ${this.timeout} ms`);
      this.finish(Exit.TIMEOUT);
    }, this.timeout);
  }

  answered(): void {
    clearTimeout(this.timeoutTimer);
  }
}

export function gapFields({ count, first, last, reason }: GapEvent): object {
  return { event: 'gap', count, first, last, reason };
}

export function gapText({ count, first, last, reason }: GapEvent): string {
  const range = first === 0 ? '' : `, ${first}..${last}`;
  return `gap: ${count === 0 ? 'some' : count} lost${range} (${reason})`;
}

export function definedOnly(fields: Readonly<Record<string, unknown>>): object {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
}
