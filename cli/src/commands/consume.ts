import type { TrunklineError } from '@trunkline/proto';
import type { ConsumeOptions, Consumption, QueueMessage } from '@trunkline/subscriber/core';
import { type Command, type Input, integerOf } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { groupNameOf } from '../group.js';
import { toJson } from '../json.js';
import { outputHelp } from '../message-output.js';
import { complain, stdout } from '../output.js';
import { fileSize, grouped, Progress } from '../progress.js';
import { WaitingCount } from '../waiting-count.js';
import { definedOnly, gapFields, gapText, QUIET_MS, Watch, watchOptions } from '../watch.js';

const DEFAULT_WINDOW = 256;
/** How long the end waits for output that is not written yet, ms. */
const LAST_LINES_MS = 1000;

export const consume: Command = {
  name: 'consume',
  summary: 'read a queue, print and acknowledge what comes',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: {
    group: {
      value: 'NAME',
      help: 'share the messages with the others of this group; left out: read alone what is published from now on',
    },
    filter: { value: 'EXPR', help: "CEL over tag, key, attrs and body; the group's" },
    window: { value: 'N', help: `at most N messages delivered and not acknowledged; default ${DEFAULT_WINDOW}` },
    start: {
      value: 'WHERE',
      help: 'where a new group begins: earliest (default), latest (default without --group) or after:SEQUENCE',
    },
    idle: { value: 'DURATION', help: 'end when the dispatcher was there and no message came for so long' },
    ...watchOptions,
  },
  details: `A message is acknowledged when its line is written; what is not goes back to the group. With --json a message is
as \`sub --json\` prints it, with "deliveries", how often it was delivered, and "redelivered" if somebody may have got it before;
everything else is {"event": gap, error or end}.
${outputHelp}
While the output goes into a file, a terminal at standard error shows how many messages have come.
Waits for a dispatcher that is not there, and goes on when it comes back.
Exit codes: 1 the queue is gone, or the dispatcher refused the session, 3 refused, 4 no answer in time.`,
  run: (input: Input) => new Reader(input).run(),
};

/** What the handler of a message returns that is not to be acknowledged. */
const never = new Promise<void>(() => {});

class Reader {
  private readonly code: number;
  private readonly group: string | undefined;
  private readonly idle: number | undefined;
  private readonly options: ConsumeOptions;
  private readonly watch: Watch;
  private consumption: Consumption | undefined;
  private seen = 0;
  private lastSequence = 0;
  private quiet: NodeJS.Timeout | undefined;
  private silence: NodeJS.Timeout | undefined;
  /** The write that messages wait for, and what their handlers return: one promise for all messages of a write. */
  private write: Promise<boolean> | undefined;
  private acknowledgement: Promise<void> = never;

  constructor(input: Input) {
    this.code = input.code();
    this.group = groupNameOf(input);
    this.idle = input.duration('idle');
    const window = input.integer('window', 1, 65_536) ?? DEFAULT_WINDOW;
    const fields = {
      group: this.group,
      filter: input.text('filter'),
      window,
      // One write has many messages, and the handler of each of them waits for it.
      concurrency: window,
      start: startOf(input.text('start')),
    };
    this.options = definedOnly(fields);
    this.watch = new Watch(input, 'consume');
  }

  async run(): Promise<number> {
    const { watch } = this;
    watch.client.on('state', (state, reason) => {
      if (state !== 'closed' || reason?.code === 'CLOSED') return;
      complain(`${reason?.code}: ${reason?.message}`);
      watch.finish(Exit.FAILED);
    });
    const stopProgress = this.showProgress();
    try {
      return await watch.run(
        () => this.begin(),
        () => complain(`waiting for a dispatcher at ${watch.where}`),
        () => this.leave(),
      );
    } finally {
      stopProgress();
    }
  }

  /** Only beside a file: whatever reads a pipe may write to the same terminal, and the line would stand among its own. */
  private showProgress(): () => void {
    if (fileSize(1) === undefined) return () => {};
    let waiting: WaitingCount | undefined;
    const progress = new Progress(
      () => this.seen,
      (rate) => {
        const rest = waiting?.count === undefined ? '' : `, ${grouped(waiting.count)} waiting`;
        return `${grouped(this.seen)} messages, ${rate}${rest}`;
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
    const consumption = watch.client.consume(this.code, this.options, (message) => this.print(message));
    this.consumption = consumption;
    let accepted = false;
    consumption.on('state', (state) => {
      clearTimeout(this.quiet);
      if (state === 'active') {
        if (!accepted) this.explainSilence();
        accepted = true;
        watch.answered();
        this.startIdle();
      } else if (state === 'disconnected' && !watch.over) {
        if (watch.client.connection.state !== 'open')
          complain(`disconnected: waiting for a dispatcher at ${watch.where}`);
        watch.waitAtMost();
      }
    });
    consumption.on('waiting', ({ message }) => complain(`waiting: ${message}`));
    consumption.on('gap', (gap) => this.event(gapFields(gap), gapText(gap)));
    consumption.on('error', ({ code, message }) =>
      this.event({ event: 'error', code, message }, `${code}: ${message}`),
    );
    consumption.on('end', ({ code, message }) => {
      this.event({ event: 'end', code, message }, `${code}: ${message}`);
      watch.finish(accepted ? Exit.FAILED : Exit.REFUSED);
    });
  }

  /** Whoever reads alone and did not say where to begin may wait for messages that were published before. */
  private explainSilence(): void {
    if (this.group !== undefined || this.options.start !== undefined) return;
    this.silence = setTimeout(() => {
      if (this.seen > 0 || this.watch.over) return;
      complain(
        'nothing has come: without --group only messages that are published from now on are read; ' +
          '--start earliest reads those that are there, too',
      );
    }, QUIET_MS);
  }

  /** What is printed by now is acknowledged if it can be written; everything else goes back to the group. */
  private async leave(): Promise<void> {
    clearTimeout(this.quiet);
    clearTimeout(this.silence);
    let limit: NodeJS.Timeout | undefined;
    const tooLate = new Promise((resolve) => {
      limit = setTimeout(resolve, LAST_LINES_MS);
    });
    await Promise.race([stdout.written().then(nextTurn), tooLate]);
    clearTimeout(limit);
    await this.consumption?.close();
  }

  private startIdle(): void {
    if (this.idle !== undefined) this.quiet = setTimeout(() => this.watch.finish(Exit.OK), this.idle);
  }

  private event(fields: object, text: string): void {
    if (this.watch.output.json) stdout.line(toJson(fields));
    else complain(text);
  }

  private print(message: QueueMessage): Promise<void> {
    const { watch } = this;
    // The group gets the message back at the end, because its handler never resolves.
    if (watch.over || this.seen >= watch.maxMessages) return never;
    watch.output.message(message);
    this.seen++;
    this.lastSequence = message.sequence;
    this.quiet?.refresh();
    return this.seen < watch.maxMessages ? this.whenWritten() : this.last(message);
  }

  /** Never resolves when the output cannot be written: then the message goes back to the group. */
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
    // Its acknowledgement goes out behind those of the messages before it. So its answer is the last one.
    await nextTurn();
    await message.ack().catch((error: TrunklineError) => complain(`message ${message.sequence}: ${error.message}`));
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
