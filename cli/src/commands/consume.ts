import { exactText } from '@trunkline/dispatcher/internal/words';
import type { TrunklineError } from '@trunkline/proto';
import { printableJson } from '@trunkline/proto/internal';
import type { ConsumeOptions, Consumer, QueueMessage } from '@trunkline/subscriber/core';
import { type Command, type Input, integerOf } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { groupNameOf } from '../group.js';
import { toJson } from '../json.js';
import { outputHelp } from '../message-output.js';
import { note, printError, stdout } from '../output.js';
import { fileSize, Progress } from '../progress.js';
import { WaitingCount } from '../waiting-count.js';
import { definedOnly, gapFields, gapText, QUIET_MS, Watch, watchOptions } from '../watch.js';

const DEFAULT_WINDOW = 256;
/** Time to wait for pending output at exit, in milliseconds. */
const LAST_LINES_MS = 1000;

export const consume: Command = {
  name: 'consume',
  summary: 'print and acknowledge messages from a queue',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: {
    group: {
      value: 'NAME',
      help: 'consumer group to join; without a group, only newly published messages are read',
    },
    filter: { value: 'EXPR', help: 'CEL filter over tag, key, attrs and body; applies to the whole group' },
    window: { value: 'N', help: `maximum number of unacknowledged messages (default: ${DEFAULT_WINDOW})` },
    start: {
      value: 'WHERE',
      help: 'earliest (default for a new group), latest (default without --group) or after:SEQUENCE',
    },
    idle: { value: 'DURATION', help: 'exit after this long without a message while connected' },
    ...watchOptions,
  },
  details: `A message is acknowledged after it has been written to the output. Unwritten messages return to the group.
If the output is a pipe and the reading program fails, the messages in the pipe are not redelivered.

With --json, a message has the format of \`sub --json\`, plus "deliveries" (the delivery count), "redelivered"
(a consumer may have received it before), "publishedAt" (ms since the Unix epoch) and "id".
Standard output contains only messages. Events go to standard error, with --json as objects whose "event" is gap,
error or end.

${outputHelp}

If the output is redirected to a file and standard error is a terminal, a progress line is shown.
If the dispatcher is unavailable, the command waits and resumes automatically.

Exit codes: 1 queue deleted or session refused, 3 request rejected, 4 timeout.`,
  run: (input: Input) => new Reader(input).run(),
};

/** A promise that never settles. A handler returns this promise to leave its message unacknowledged. */
const never = new Promise<void>(() => {});

class Reader {
  private readonly code: number;
  private readonly group: string | undefined;
  private readonly idle: number | undefined;
  private readonly options: ConsumeOptions;
  private readonly watch: Watch;
  private consumer: Consumer | undefined;
  private seen = 0;
  private lastSequence = 0;
  private quiet: NodeJS.Timeout | undefined;
  private silence: NodeJS.Timeout | undefined;
  /** The pending write to standard output. All messages in this write are acknowledged together when it completes. */
  private write: Promise<boolean> | undefined;
  private acknowledgement: Promise<void> = never;

  constructor(input: Input) {
    this.code = input.code();
    this.group = groupNameOf(input);
    this.idle = input.duration('idle');
    const window = input.integer('window', 1, 65_536) ?? DEFAULT_WINDOW;
    const fields = {
      filter: input.text('filter'),
      window,
      // Handle all prefetched messages concurrently. Each handler waits until its output is written, and one write can
      // then cover many messages.
      concurrency: window,
      start: startOf(input.text('start')),
    };
    this.options = { ...definedOnly(fields), group: this.group ?? null };
    this.watch = new Watch(input, 'consume');
  }

  async run(): Promise<number> {
    const { watch } = this;
    watch.client.on('state', (state, reason) => {
      if (state !== 'closed' || reason?.code === 'CLOSED') return;
      printError(`${reason?.code}: ${reason?.message}`);
      watch.finish(Exit.FAILED);
    });
    const stopProgress = this.showProgress();
    try {
      return await watch.run(
        () => this.begin(),
        () => printError(`waiting for a dispatcher at ${watch.where}`),
        () => this.leave(),
      );
    } finally {
      stopProgress();
    }
  }

  /**
   * Shows a progress line, but only if the output goes to a file. With a pipe, the next program may print to the same
   * terminal and garble the line.
   */
  private showProgress(): () => void {
    if (fileSize(1) === undefined) return () => {};
    let waiting: WaitingCount | undefined;
    const progress = new Progress(
      () => this.seen,
      (rate) => {
        const rest = waiting?.count === undefined ? '' : `, ${exactText(waiting.count)} waiting`;
        return `${exactText(this.seen)} messages, ${rate}${rest}`;
      },
    );
    if (progress.active) waiting = new WaitingCount(this.watch.client, this.code, this.group, () => this.lastSequence);
    return () => {
      progress.stop();
      waiting?.stop();
    };
  }

  private begin(): void {
    const { watch } = this;
    const consumer = watch.client.consume(this.code, this.options, (message) => this.print(message));
    this.consumer = consumer;
    let accepted = false;
    consumer.on('state', (state) => {
      clearTimeout(this.quiet);
      if (state === 'active') {
        if (!accepted) this.explainSilence();
        accepted = true;
        watch.answered();
        this.startIdle();
      } else if (state === 'disconnected' && !watch.over) {
        if (watch.client.connection.state !== 'open')
          printError(`disconnected: waiting for a dispatcher at ${watch.where}`);
        watch.startTimeout();
      }
    });
    consumer.on('waiting', ({ message }) => printError(`waiting: ${message}`));
    consumer.on('gap', (gap) => {
      const report = () => this.event(gapFields(gap), gapText(gap));
      // Such a gap has no sequence numbers, so only its place in the output tells where the hole is.
      if (gap.reason === 'recording') stdout.inTurn(report);
      else report();
    });
    consumer.on('error', ({ code, message }) => this.event({ event: 'error', code, message }, `${code}: ${message}`));
    consumer.on('end', ({ code, message }) => {
      this.event({ event: 'end', code, message }, `${code}: ${message}`);
      watch.finish(accepted ? Exit.FAILED : Exit.REFUSED);
    });
  }

  /**
   * Prints a hint if no message arrives and neither `--group` nor `--start` was given. Such a consumer skips the
   * messages already in the queue, which may surprise the user.
   */
  private explainSilence(): void {
    if (this.group !== undefined || this.options.start !== undefined) return;
    this.silence = setTimeout(() => {
      if (this.seen > 0 || this.watch.over) return;
      printError(
        'no messages yet: without --group, only newly published messages are read; ' +
          'use --start earliest to include existing messages',
      );
    }, QUIET_MS);
  }

  /**
   * Takes no more messages, and waits briefly for the printed ones to be written and acknowledged. Other messages return
   * to the group.
   */
  private async leave(): Promise<void> {
    clearTimeout(this.quiet);
    clearTimeout(this.silence);
    let limit: NodeJS.Timeout | undefined;
    const tooLate = new Promise((resolve) => {
      limit = setTimeout(resolve, LAST_LINES_MS);
    });
    await Promise.race([this.consumer?.stop(), tooLate]);
    clearTimeout(limit);
    await this.consumer?.close();
  }

  private startIdle(): void {
    if (this.idle !== undefined) this.quiet = setTimeout(() => this.watch.finish(Exit.OK), this.idle);
  }

  /** Events stay out of standard output, because a program that fails on one would lose acknowledged messages. */
  private event(fields: object, text: string): void {
    if (this.watch.output.json) note(printableJson(toJson(fields)));
    else printError(text);
  }

  private print(message: QueueMessage): Promise<void> {
    const { watch } = this;
    watch.output.message(message);
    this.seen++;
    this.lastSequence = message.sequence;
    this.quiet?.refresh();
    if (watch.over || this.seen >= watch.maxMessages) void this.consumer!.stop();
    return this.seen < watch.maxMessages ? this.whenWritten() : this.last(message);
  }

  /**
   * Resolves when the current output has been written. If the write fails, the promise never resolves, so the message
   * stays unacknowledged and is redelivered to the consumer group.
   */
  private whenWritten(): Promise<void> {
    const write = stdout.written();
    if (write !== this.write) {
      this.write = write;
      this.acknowledgement = write.then((written) => (written ? undefined : never));
    }
    return this.acknowledgement;
  }

  private async last(message: QueueMessage): Promise<void> {
    await this.whenWritten();
    // Wait one event-loop iteration, so that the last message is acknowledged after all earlier ones. Once the
    // dispatcher confirms that last acknowledgement, the command can exit safely.
    await nextTurn();
    await message.ack().catch((error: TrunklineError) => printError(`message ${message.sequence}: ${error.message}`));
    this.watch.finish(Exit.OK);
  }
}

function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

function startOf(text: string | undefined): ConsumeOptions['start'] | undefined {
  if (text === undefined || text === 'earliest' || text === 'latest') return text;
  const [, after] = /^after:(\d+)$/.exec(text) ?? [];
  if (after !== undefined) return { after: integerOf('--start after:', after, 0, Number.MAX_SAFE_INTEGER) };
  throw new Failure(Exit.USAGE, `--start must be earliest, latest or after:SEQUENCE, not ${JSON.stringify(text)}`);
}
