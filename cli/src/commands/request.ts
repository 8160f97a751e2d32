import { bytesText } from '@trunkline/dispatcher/internal/words';
import { type ErrorCode, type Lenient, sameBytes } from '@trunkline/proto/internal';
import {
  type Client,
  type EndEvent,
  type Message,
  type RequestOptions,
  Subscription,
} from '@trunkline/subscriber/core';
import { type Format, formatOf, formatOptions } from '../answer-format.js';
import { ByteBuffer } from '../byte-buffer.js';
import { connectionOptions, openClient, refusalOf } from '../client.js';
import type { Command, Input } from '../command.js';
import { Exit, Failure, forwardedExit, interruptedBy } from '../exit.js';
import { printError, stdout } from '../output.js';
import { onSignal } from '../signals.js';
import { gapText, QUIET_MS } from '../watch.js';

const DEFAULT_TIMEOUT = 30_000;
/** Maximum size of the output collected from a stream's responses, in bytes. */
const MAX_ANSWER_BYTES = 64 * 1024 * 1024;
/** Differs from every generation, so that the next response replaces the output. */
const OUTDATED = -1;

export const request: Command = {
  name: 'request',
  summary: 'send one request to a service and print the response',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: {
    params: { value: 'JSON', help: 'request params; the code and params identify the stream' },
    execution: { value: 'KEY', help: 'join the run in progress that has this key' },
    timeout: { value: 'DURATION', help: 'timeout for connecting and receiving the response (default: 30s)' },
    ...formatOptions,
    ...connectionOptions,
  },
  details: `Prints the body of the final response. If the stream ends without a final response, as with \`trunkline provide\`,
all responses are printed at the end, one per line, and the exit code is that of the provider's command.
With --raw, nothing separates them, and control characters are not escaped on a terminal.

Exit codes: 1 stream ended without a response, 3 request rejected, 4 timeout,
130 (SIGINT) or 143 (SIGTERM) interrupted before the response.`,
  async run(input: Input): Promise<number> {
    const code = input.code();
    const params = input.params();
    const timeout = input.duration('timeout') ?? DEFAULT_TIMEOUT;
    const execution = input.text('execution');
    const format = formatOf(input);
    const client = openClient(input, 'request');
    const timers: NodeJS.Timeout[] = [];
    let off = () => {};
    const givenUp = new Promise<never>((_, reject) => {
      off = onSignal((signal) => reject(new Failure(interruptedBy(signal), '')));
      const late = () => reject(new Failure(Exit.TIMEOUT, `TIMEOUT: no final response within ${timeout} ms`));
      timers.push(setTimeout(late, timeout));
    });
    const quiet = () => {
      if (client.state === 'disconnected') printError(`waiting for a dispatcher at ${client.connection.address}`);
    };
    timers.push(setTimeout(quiet, QUIET_MS));
    try {
      const answer = new ResultCollector(client, code, { params, execution }, format);
      const exit = await Promise.race([answer.exit, refusalOf(client), givenUp]);
      stdout.write(answer.output.bytes);
      return exit;
    } finally {
      off();
      for (const timer of timers) clearTimeout(timer);
      await client.close();
    }
  },
};

/** Collects the result of a request: the final response, or all responses if the stream ends without a final one. */
class ResultCollector {
  readonly output = new ByteBuffer();
  /** Resolves with the exit code when the result is complete. Rejects if the request fails. */
  readonly exit: Promise<number>;
  private readonly write: (message: Message) => void;
  private generation = 0;
  private responses = 0;
  /** Reason why `output` is incomplete, or an empty string. */
  private missing = '';
  /** Whether the dispatcher reports a late join itself, as it does for a declared call. */
  private isDeclared = false;

  constructor(client: Client, code: number, { params, execution }: Lenient<RequestOptions>, format: Format) {
    this.write = (message) => format(message, this.output);
    this.exit = new Promise((resolve, reject) => {
      const subscription = client.subscribe(code, { params, call: { execution } }, (message) => {
        if (message.final) resolve(this.final(message));
        else this.add(message);
      });
      subscription.on('accepted', ({ sequence, snapshot }) => {
        if (!snapshot) this.joined(sequence);
      });
      this.followDeclaredCall(subscription);
      subscription.on('gap', (gap) => {
        this.missing = gapText(gap);
      });
      // Ignore `error` events, because the `end` event also reports a rejected request.
      subscription.on('error', () => {});
      subscription.on('end', (end) => this.ended(end).then(resolve, reject));
    });
  }

  private followDeclaredCall(subscription: Subscription): void {
    let { epoch } = subscription;
    Subscription.onDeclaredCall(subscription, (event) => {
      if (event === 'hidden') {
        if (this.responses > 0) this.missing = "the role's filter hides the last response";
      } else if (event === 'restarted') {
        this.missing = this.responses > 0 ? 'the provider started over' : '';
        this.generation = OUTDATED;
      } else {
        if (!this.isDeclared && this.responses === 0) this.missing = '';
        this.isDeclared = true;
        if (event === 'joinedLate') this.missing = 'the request joined a running call';
        // After a reconnect, an edge or node continues the same run under another generation.
        const isNewRun = event === 'joined' && !sameBytes(epoch, subscription.epoch);
        this.generation = isNewRun ? OUTDATED : subscription.generation;
        epoch = subscription.epoch;
      }
    });
  }

  private final(message: Message): number {
    this.output.clear();
    this.write(message);
    return Exit.OK;
  }

  private add(message: Message): void {
    const { generation, sequence } = message;
    if (this.responses === 0) this.joined(sequence - 1);
    else if (generation !== this.generation) this.reset();
    this.generation = generation;
    this.responses++;
    if (this.output.size + message.length <= MAX_ANSWER_BYTES) this.write(message);
    else this.missing = `the output exceeds ${bytesText(MAX_ANSWER_BYTES)}: use trunkline sub`;
  }

  /**
   * Discards the collected output when the dispatcher restarts the stream, because the provider then sends all
   * responses again.
   */
  private reset(): void {
    this.output.clear();
    this.missing = '';
  }

  /** @param before Number of responses that the stream sent before this request joined. */
  private joined(before: number): void {
    if (before > 0 && !this.isDeclared)
      this.missing = `the request joined an existing stream and missed ${before} of its responses`;
  }

  /** @throws Failure if the stream ended without a result. */
  private async ended({ code, message, exit }: EndEvent): Promise<number> {
    const status = forwardedExit(exit ?? 0);
    const complete = code === 'EXITED' || (code === 'COMPLETED' && this.responses > 0);
    const cause = code === 'COMPLETED' && this.missing !== '' ? `, but ${this.missing}` : '';
    if (!complete) throw new Failure(exitOf(code), `${code}: ${message}${cause}`);
    if (status !== Exit.OK) printError(`${code}: ${message}`);
    if (this.missing === '') return status;
    printError(`the output is incomplete: ${this.missing}`);
    return status || Exit.FAILED;
  }
}

const ownCodes: readonly ErrorCode[] = ['OPTION_INVALID', 'PARAMS_INVALID'];

/** Returns the exit code for a request that ended without a result. The default is `REFUSED`. */
function exitOf(code: ErrorCode): number {
  if (ownCodes.includes(code)) return Exit.USAGE;
  return code === 'COMPLETED' ? Exit.FAILED : Exit.REFUSED;
}
