import type { TrunklineError } from '@trunkline/proto';
import type {
  EndEvent,
  Message,
  StartOption,
  StatusEvent,
  SubscribeOptions,
  Subscription,
} from '@trunkline/subscriber/core';
import { type Command, exitHelp, type Input, integerOf } from '../command.js';
import { Exit, Failure, forwardedExit } from '../exit.js';
import { groupNameOf } from '../group.js';
import { outputHelp } from '../message-output.js';
import { note, printError, stdout } from '../output.js';
import { definedOnly, gapFields, gapText, Watch, watchOptions } from '../watch.js';

export const sub: Command = {
  name: 'sub',
  summary: 'subscribe to a service and print its messages',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: {
    params: { value: 'JSON', help: 'request params; the code and params identify the stream' },
    filter: { value: 'EXPR', help: "CEL filter over tag, key, attrs and body, such as 'attrs.price > 100.0'" },
    removals: { help: 'report a key as removed when its new value fails the filter' },
    return: { value: 'NAME', help: 'return handler: broadcast, group, latest or a custom handler' },
    group: { value: 'NAME', help: 'share the messages with other members of this group; implies --return group' },
    rate: { value: 'N', help: 'at most N messages per second and key; implies --return latest' },
    start: { value: 'WHERE', help: 'start position: kept (snapshot first; default), live or after:SEQUENCE[@EPOCH]' },
    overflow: {
      value: 'POLICY',
      help: 'what to do when this subscriber is too slow',
      choices: ['dropOldest', 'latest', 'disconnect', 'block'],
    },
    ...watchOptions,
  },
  details: `With --json, a message is {"code","sequence","generation","snapshot","tag","key","attrs","body"}. The body is JSON,
a string (other UTF-8) or {"base64": …} (binary). These fields appear only when they apply:
  "contentType"    the message has a content type
  "json": true     the body is JSON, although it looks like text or {"base64": …}
  "removed": true  the provider deleted the key
Other lines are events, {"event": NAME, …}, with these names and fields:
  status  state (live, stale, disconnected), reason, generation, sequence, epoch
  gap     count, first, last, reason
  error   code, message
  end     code, message, exit

${outputHelp}

If the dispatcher is unavailable, the command waits and resubscribes automatically.

${exitHelp}`,
  run: (input: Input) => new Printer(input).run(),
};

function subscribeOptions(input: Input): SubscribeOptions {
  const group = groupNameOf(input);
  const rate = input.integer('rate', 1, 0xffff_ffff);
  const handler = input.text('return') ?? (group !== undefined ? 'group' : rate !== undefined ? 'latest' : undefined);
  return definedOnly({
    params: input.params(),
    filter: input.text('filter'),
    removals: input.flag('removals') || undefined,
    return: handler,
    group,
    rate,
    start: startOf(input.text('start')),
    overflow: input.text('overflow'),
  }) as SubscribeOptions;
}

function startOf(text: string | undefined): StartOption | undefined {
  if (text === undefined || text === 'kept' || text === 'live') return text;
  const [, after, epoch] = /^after:(\d+)(?:@((?:[0-9a-f]{2})+))?$/.exec(text) ?? [];
  if (after === undefined) {
    throw new Failure(Exit.USAGE, `--start must be kept, live or after:SEQUENCE[@EPOCH], not ${JSON.stringify(text)}`);
  }
  const sequence = integerOf('--start after:', after, 0, Number.MAX_SAFE_INTEGER);
  return epoch === undefined ? { after: sequence } : { after: sequence, epoch: Buffer.from(epoch, 'hex') };
}

/** Prints the messages and events of one subscription. */
class Printer {
  private readonly code: number;
  private readonly options: SubscribeOptions;
  private readonly watch: Watch;
  private subscription: Subscription | undefined;
  private accepted = false;
  /** Whether the subscription may start with a snapshot of retained responses. */
  private keeps = false;
  private seen = 0;

  constructor(input: Input) {
    this.code = input.code();
    this.options = subscribeOptions(input);
    this.watch = new Watch(input, 'sub');
  }

  run(): Promise<number> {
    const { watch } = this;
    return watch.run(
      () => this.subscribe(),
      () => this.status({ state: 'disconnected', reason: `waiting for a dispatcher at ${watch.where}`, generation: 0 }),
    );
  }

  private subscribe(): void {
    const { watch } = this;
    const subscription = watch.client.subscribe(this.code, this.options, (message) => this.message(message));
    this.subscription = subscription;
    subscription.on('accepted', ({ snapshot, sequence }) => {
      this.accepted = true;
      this.keeps = snapshot && sequence > 0;
      watch.answered();
    });
    subscription.on('snapshot', ({ count }) => this.snapshot(count));
    subscription.on('status', (status) => this.status(status));
    subscription.on('gap', (gap) => this.event(gapFields(gap), gapText(gap)));
    subscription.on('error', (error) => this.error(error));
    subscription.on('end', (end) => this.end(end));
  }

  // ---- Messages and events ----

  private message(message: Message): Promise<void> | undefined {
    if (this.watch.over) return undefined;
    this.watch.output.message(message);
    if (++this.seen >= this.watch.maxMessages) this.watch.finish(Exit.OK);
    // While the output buffer is full, make the subscription wait. The dispatcher then sees a slow subscriber and
    // applies the overflow policy.
    return stdout.full ? stdout.drained() : undefined;
  }

  /**
   * Reports the end of the snapshot on standard error, so that standard output has only messages and status changes.
   */
  private snapshot(count: number): void {
    if (!this.watch.over && this.keeps) note(`-- snapshot: ${count} retained, live from here`);
  }

  private event(fields: object, text: string): void {
    if (!this.watch.over) this.watch.output.event(fields, text);
  }

  private status({ state, reason, generation }: StatusEvent): void {
    // The `end` line reports the end, with its code.
    if (state === 'ended') return;
    if (state !== 'disconnected') this.watch.answered();
    else if (this.accepted) this.watch.startTimeout();
    const { sequence = 0, epoch = new Uint8Array(0) } = this.subscription ?? {};
    const place = { sequence, epoch: Buffer.from(epoch).toString('hex') };
    this.event(
      { event: 'status', state, reason, generation, ...place },
      `status: ${state}${reason === '' ? '' : ` (${reason})`}`,
    );
  }

  private error({ code, message, position }: TrunklineError): void {
    if (this.watch.over) return;
    if (this.watch.output.json) this.event({ event: 'error', code, message, position }, '');
    printError(`${code}: ${message}`);
  }

  private end({ code, message, exit }: EndEvent): void {
    if (this.watch.over) return;
    const normal = code === 'COMPLETED' || code === 'EXITED';
    if (this.watch.output.json || normal) {
      const status = exit === undefined ? '' : ` with exit code ${exit}`;
      this.event(
        { event: 'end', code, message, exit },
        `end: ${code}${status}${message === '' ? '' : ` (${message})`}`,
      );
    }
    if (normal) this.watch.finish(forwardedExit(exit ?? 0));
    else this.failed(code, message);
  }

  private failed(code: string, message: string): void {
    // Print why the stream ended, unless the request was rejected. The `error` listener has already printed the reason
    // for a rejection.
    if (this.accepted || this.watch.client.state === 'closed') printError(`the stream ended: ${code}: ${message}`);
    this.watch.finish(this.accepted ? Exit.FAILED : Exit.REFUSED);
  }
}
