import { publishedLine } from '@trunkline/dispatcher/internal/cli';
import { LineSplitter } from '@trunkline/dispatcher/internal/commands';
import { bytesText, exactText } from '@trunkline/dispatcher/internal/words';
import { TrunklineError } from '@trunkline/proto';
import { openConnection } from '@trunkline/proto/internal/connect';
import { Provider, type PublishMessage } from '@trunkline/publisher/core';
import { addressesOf, connectionOptions, connectOptions } from '../client.js';
import type { Command, Input } from '../command.js';
import { Exit, Failure, interruptedBy } from '../exit.js';
import { InputText } from '../input-text.js';
import { printError } from '../output.js';
import { fileSize, Progress } from '../progress.js';
import { onSignal } from '../signals.js';

const DEFAULT_IN_FLIGHT = 2048;
/** Maximum length of an input line, in bytes. No dispatcher accepts a larger message. */
const MAX_LINE_BYTES = 64 * 1024 * 1024;
/** Reading pauses while this many bytes are unconfirmed. The limit is half of the SDK's publish buffer. */
const MAX_IN_FLIGHT_BYTES = 32 * 1024 * 1024;
/** Estimated overhead per message in bytes, in addition to its body, key and tag. */
const MESSAGE_BYTES = 64;
const RETRY_MS = 500;
/** Time to wait for outstanding confirmations after a signal, in milliseconds. */
const LAST_ANSWERS_MS = 2000;
const CARRIAGE_RETURN = 0x0d;

export const publish: Command = {
  name: 'publish',
  summary: 'publish each line of standard input to a queue',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: {
    json: { help: 'read each line as a JSON object that describes the message (see below)' },
    id: { value: 'ID', help: 'message ID for deduplication; line N gets ID:N, except that line 1 gets ID' },
    key: { value: 'KEY', help: 'default key for the messages' },
    tag: { value: 'TAG', help: 'default tag for the messages' },
    'in-flight': { value: 'N', help: `maximum number of unconfirmed messages (default: ${DEFAULT_IN_FLIGHT})` },
    retry: { help: 'retry messages rejected because the queue or store is full; may reorder messages' },
    timeout: { value: 'DURATION', help: 'timeout for the confirmation of a message (default: 5m)' },
    ...connectionOptions,
  },
  details: `Exits when the input ends and all messages are confirmed. If the dispatcher is unavailable, the command waits.
Unconfirmed messages are resent after a reconnection and are stored only once. With --id, running the command
again on the same input stores no message twice while the queue remembers the IDs: for deduplication.window (default:
10m), and up to deduplication.maxIds (default: 100,000) from all publishers. Beyond that, every line may be stored again.
A line with a remembered ID is counted as a duplicate. That is an error only for a dead letter whose own queue still
remembers the ID from the failed message, because the job would not run again.

Each line is published unchanged, without its line ending (LF or CRLF). UTF-16 input with a byte order mark is
converted to UTF-8.

With --json, the optional fields are "body", "id", "tag", "key", "attrs", "contentType", "ttlMs" and "delayMs".
A string body is published as text, {"base64": …} as bytes and any other value as JSON. Set
"json": true to publish the first two as JSON as well. An attribute can be {"base64": …}, or {"double": …} with
"NaN", "Infinity", "-Infinity" or "-0". Blank lines are skipped. The output of \`consume --json\` and
\`peek --json\` is valid input. In a line with "publishedAt" or "ageMs", the delay and TTL count from that publish.

Reading stops at the first invalid or rejected line, and the command waits for earlier lines to be confirmed.
SIGINT and SIGTERM also stop reading; the exit code is 0 if all input received so far was stored.
If standard error is a terminal, a progress line is shown.

Exit codes: 1 session refused, 2 invalid line, 3 message rejected, 4 confirmation timeout,
130 (SIGINT) or 143 (SIGTERM) interrupted.`,
  run: (input: Input) => new LinePublisher(input).run(),
};

class LinePublisher {
  private readonly code: number;
  private readonly json: boolean;
  private readonly retry: boolean;
  private readonly id: string | undefined;
  private readonly maxInFlight: number;
  private readonly common: PublishMessage;
  private readonly commonBytes: number;
  private readonly more: { readonly timeoutMs?: number };
  private readonly provider = new Provider();
  private readonly text = new InputText();
  private readonly splitter = new LineSplitter(MAX_LINE_BYTES);
  private readonly retries = new Set<NodeJS.Timeout>();
  private bytes = 0;
  private lines = 0;
  private messages = 0;
  /** Number of confirmed messages, including the duplicates. */
  private stored = 0;
  private duplicates = 0;
  private inFlight = 0;
  private inFlightBytes = 0;
  private failure: Failure | undefined;
  private interruption: NodeJS.Signals | undefined;
  /** Whether all input read so far has been passed to the SDK for publishing. */
  private caughtUp = true;
  /** Whether the input has ended. */
  private ended = false;
  /** Whether reading has stopped. */
  private stopped = false;
  /** Whether the command has stopped both reading input and waiting for confirmations. */
  private over = false;
  private wake: () => void = () => {};

  constructor(private readonly input: Input) {
    this.code = input.code();
    this.json = input.flag('json');
    this.retry = input.flag('retry');
    this.id = input.text('id');
    this.maxInFlight = input.integer('in-flight', 1, 65_536) ?? DEFAULT_IN_FLIGHT;
    const timeoutMs = input.duration('timeout');
    this.more = timeoutMs === undefined ? {} : { timeoutMs };
    const key = input.text('key');
    const tag = input.text('tag');
    this.common = { ...(key !== undefined && { key }), ...(tag !== undefined && { tag }) };
    this.commonBytes = MESSAGE_BYTES + Buffer.byteLength(`${key ?? ''}${tag ?? ''}`);
  }

  async run(): Promise<number> {
    const { provider, input } = this;
    let last: NodeJS.Timeout | undefined;
    provider.on('error', (error) => printError(`${error.code}: ${error.message}`));
    provider.on('state', (state) => {
      if (state !== 'closed' || this.over) return;
      const { code, message } = provider.closedBy!;
      this.end(new Failure(Exit.FAILED, `${code}: ${message}`));
    });
    provider.on('waiting', ({ message }) => {
      if (this.over) return;
      printError(
        provider.state === 'connected'
          ? `waiting: ${message}`
          : `waiting for a dispatcher at ${provider.connection!.address}`,
      );
    });
    const size = fileSize(0);
    const off = onSignal((signal) => {
      // Wait one event-loop iteration before stopping, which reveals whether an input pipe still has unread data. If
      // the input is a file, it counts as fully published only if it was read to the end.
      setImmediate(() => {
        this.interruption = signal;
        this.caughtUp &&= this.ended || size === undefined;
        this.stopReading();
        last = setTimeout(() => this.end(), provider.state === 'connected' ? LAST_ANSWERS_MS : 0);
      });
    });
    // No progress line for interactive input, because it would overwrite what the user types.
    const progress = process.stdin.isTTY ? undefined : this.showProgress(size);
    try {
      provider.attach(openConnection(addressesOf(input), connectOptions(input, 'publish')));
      await this.read();
      while (this.inFlight > 0 && !this.over) await this.change();
    } finally {
      this.end();
      off();
      clearTimeout(last);
      for (const timer of this.retries) clearTimeout(timer);
      process.stdin.destroy();
      progress?.stop();
      printError(this.summary);
      await provider.close();
    }
    if (this.failure !== undefined) throw this.failure;
    if (this.interruption !== undefined && !this.isDone) {
      throw new Failure(
        interruptedBy(this.interruption),
        `interrupted after line ${this.lines}: not all input was published`,
      );
    }
    return Exit.OK;
  }

  private get summary(): string {
    const { stored, duplicates, messages } = this;
    const published = `${stored - duplicates} of ${messages} messages published`;
    if (duplicates === 0) return published;
    return `${published}, ${duplicates} skipped as ${duplicates === 1 ? 'a duplicate' : 'duplicates'} of a known ID`;
  }

  private get isDone(): boolean {
    return this.caughtUp && this.stored === this.messages && this.splitter.rest() === undefined;
  }

  private showProgress(size: number | undefined): Progress {
    return new Progress(
      () => this.stored,
      (rate) => {
        const share = size ? `, ${Math.floor((100 * this.bytes) / size)} % of the file` : '';
        return `${exactText(this.stored - this.duplicates)} messages stored, ${bytesText(this.bytes)} read${share}, ${rate}`;
      },
    );
  }

  private end(failure?: Failure): void {
    this.failure ??= failure;
    this.over = true;
    this.stopReading();
  }

  private stopReading(): void {
    this.stopped = true;
    // An idle, open standard input would keep the process alive.
    process.stdin.destroy();
    this.wake();
  }

  private fail(failure: Failure): void {
    this.failure ??= failure;
    this.stopReading();
  }

  private change(): Promise<void> {
    return new Promise((resolve) => {
      this.wake = resolve;
    });
  }

  // ---- Input ----

  private async read(): Promise<void> {
    try {
      for await (const chunk of process.stdin as AsyncIterable<Uint8Array>) {
        this.caughtUp = false;
        this.bytes += chunk.length;
        for (const line of this.split(this.text.push(chunk))) {
          if (!this.hasCapacity) await this.waitForCapacity();
          if (this.stopped) return;
          // If the line was not sent, yield for one microtask. If its publish was rejected, the rejection can then stop
          // this loop before the next line is sent.
          if (!this.take(line)) await undefined;
        }
        if (this.stopped) return;
        this.caughtUp = true;
      }
    } catch (error) {
      // Ignore the error if reading was stopped on purpose, because destroying standard input makes the loop throw.
      if (this.stopped) return;
      this.fail(new Failure(Exit.FAILED, `cannot read the input: ${(error as Error).message}`));
      return;
    }
    if (this.stopped) return;
    this.ended = true;
    const rest = this.splitter.rest();
    if (rest === undefined) return;
    await this.waitForCapacity();
    if (!this.stopped) this.take(rest);
  }

  private split(chunk: Uint8Array): readonly Uint8Array[] {
    try {
      return this.splitter.push(chunk);
    } catch (error) {
      this.fail(new Failure(Exit.USAGE, `after line ${this.lines}: ${(error as Error).message}`));
      return [];
    }
  }

  /** Publishes one line. Returns whether the provider accepted a message for sending. */
  private take(line: Uint8Array): boolean {
    const { unconfirmed } = this.provider;
    this.lines++;
    const bytes = line.at(-1) === CARRIAGE_RETURN ? line.subarray(0, -1) : line;
    try {
      const parsed: ReturnType<typeof publishedLine> = this.json ? publishedLine(bytes) : { body: bytes };
      if (parsed === undefined) return false;
      const { remaining, ...message } = parsed;
      this.messages++;
      const { id, lines } = this;
      const numbered = id === undefined ? undefined : { id: lines === 1 ? id : `${id}:${lines}` };
      this.publish({ ...this.common, ...numbered, ...message, ...remaining }, lines, bytes.length + this.commonBytes);
    } catch (error) {
      this.fail(new Failure(Exit.USAGE, `line ${this.lines}: ${(error as Error).message}`));
    }
    return this.provider.unconfirmed > unconfirmed;
  }

  private get hasCapacity(): boolean {
    return this.inFlight < this.maxInFlight && this.inFlightBytes < MAX_IN_FLIGHT_BYTES;
  }

  private async waitForCapacity(): Promise<void> {
    while (!this.hasCapacity && !this.stopped) await this.change();
  }

  // ---- Confirmations ----

  private publish(message: PublishMessage, line: number, length: number): void {
    this.inFlight++;
    this.inFlightBytes += length;
    const { body, ...meta } = message;
    this.provider.publishUnlessKnown(this.code, body, { ...meta, ...this.more }).then(
      (original) => {
        this.stored++;
        if (original > 0) this.skipped(message, line, original);
        this.settled(length);
      },
      (error: unknown) => this.failed(message, line, length, error),
    );
  }

  /** Counts a duplicate of the message with the sequence number `original`. */
  private skipped({ id, attrs }: PublishMessage, line: number, original: number): void {
    this.duplicates++;
    // A later message with the ID is the copy that an earlier run of this command has stored.
    const isOfFailedMessage = Number(attrs?.deadOrigin) === this.code && original <= Number(attrs?.deadSequence);
    if (!isOfFailedMessage) return;
    const cause = `the queue remembers the ID ${JSON.stringify(id)} from the failed message ${original}`;
    this.fail(new Failure(Exit.REFUSED, `line ${line} was not stored, because ${cause}: give the line a new "id"`));
  }

  private settled(length: number): void {
    this.inFlight--;
    this.inFlightBytes -= length;
    this.wake();
  }

  private failed(message: PublishMessage, line: number, length: number, error: unknown): void {
    const code = error instanceof TrunklineError ? error.code : 'FAILED';
    if (this.retry && (code === 'QUEUE_FULL' || code === 'STORE_FULL') && !this.over) {
      const timer = setTimeout(() => {
        this.retries.delete(timer);
        this.settled(length);
        this.publish(message, line, length);
      }, RETRY_MS);
      this.retries.add(timer);
      return;
    }
    const text = error instanceof Error ? error.message : String(error);
    // Do not report individual failures during shutdown, when all in-flight messages fail. The final message count
    // covers them.
    if (!this.over) this.fail(new Failure(exitOf(code), `line ${line}: ${code}: ${text}`));
    this.settled(length);
  }
}

const lost: readonly string[] = ['DISCONNECTED', 'CLOSED', 'FAILED'];
const wrong: readonly string[] = ['META_INVALID', 'BODY_INVALID', 'OPTION_INVALID'];

function exitOf(code: string): number {
  if (code === 'TIMEOUT') return Exit.TIMEOUT;
  if (lost.includes(code)) return Exit.FAILED;
  return wrong.includes(code) ? Exit.USAGE : Exit.REFUSED;
}
