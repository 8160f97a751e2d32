import { createInterface } from 'node:readline';
import { type Attributes, decodeParams, type ErrorCode, TrunklineError } from 'trunkline/proto';
import { connect as connectProvider, type Provider, push, type Subscription as Stream } from 'trunkline/publisher';
import { type Client, type ConnectOptions, connect, type Message, type QueueMessage } from 'trunkline/subscriber';

/** The fields of all commands (docs/internals/writing-an-sdk.md). Each command has only some of them. */
export interface Command {
  op: string;
  id: number;
  addresses: string[];
  window: number;
  heartbeatMs: number;
  tokens?: string[];
  code: number;
  params?: string;
  filter?: string;
  removals?: boolean;
  start?: 'live';
  paused?: boolean;
  timeoutMs: number;
  echo?: boolean;
  target: number;
  group: string;
  concurrency: number;
  delivery: number;
  stream: number;
  reason: string;
  body: string;
  key?: string;
  tag?: string;
  attrs?: Attributes;
  removed?: boolean;
  messageId?: string;
}

interface RunningHandler {
  readonly stream: Stream;
  /** Makes the handler throw. */
  fail(error: Error): void;
  /** Resolves when the stream commands so far have run. */
  last: Promise<void>;
}

const metaOf = ({ key = '', tag = '', attrs = {} }: Command) => ({ key, tag, attrs });

function fieldsOf(message: Message | QueueMessage): object {
  const { key, tag, attrs, sequence } = message;
  return { body: message.text(), key, tag, attrs, sequence };
}

/** The conformance driver of the TypeScript SDKs. */
export class Driver {
  protected client!: Client;
  protected provider!: Provider;
  private readonly cancels = new Map<number, () => unknown>();
  private readonly stops = new Map<number, () => Promise<void>>();
  private readonly resumes = new Map<number, () => void>();
  private readonly streams = new Map<number, RunningHandler>();
  private readonly deliveries = new Map<number, (succeeded: boolean) => void>();
  private handlerCalls = 0;

  /** Runs the commands on standard input, and exits when it ends. */
  async serve(): Promise<void> {
    for await (const line of createInterface({ input: process.stdin })) {
      const command = JSON.parse(line) as Command;
      this.run(command).catch((error: Error) => {
        this.write('error', command.id, { code: error instanceof TrunklineError ? error.code : String(error) });
      });
    }
    process.exit(0);
  }

  protected write(event: string, id: number, fields: object = {}): void {
    process.stdout.write(`${JSON.stringify({ event, id, ...fields })}\n`);
  }

  protected paramsOf({ params }: Command): unknown {
    return params === undefined ? undefined : decodeParams(Buffer.from(params));
  }

  protected connectOptions({ window, heartbeatMs, tokens }: Command): ConnectOptions {
    const limits = { receiveWindow: window, heartbeat: heartbeatMs };
    return tokens ? { limits, token: () => (tokens.length > 1 ? tokens.shift()! : tokens[0]!) } : { limits };
  }

  protected async run(command: Command): Promise<void> {
    const { op, id, code } = command;
    switch (op) {
      case 'connect':
        this.client = await connect(command.addresses, this.connectOptions(command));
        this.provider = await connectProvider(this.client.connection);
        return this.write('done', id);
      case 'subscribe':
        return this.subscribe(command);
      case 'table':
        return this.table(command);
      case 'resume':
        return this.resumes.get(command.target)?.();
      case 'request': {
        const reply = await this.client.request(code, { params: this.paramsOf(command), timeoutMs: command.timeoutMs });
        return this.write('done', id, { body: reply.text() });
      }
      case 'provide':
        return this.provide(command);
      case 'publish': {
        const options = { ...metaOf(command), ...(command.messageId !== undefined && { id: command.messageId }) };
        return this.write('done', id, { sequence: await this.provider.publish(code, command.body, options) });
      }
      case 'push': {
        const options = { ...metaOf(command), params: this.paramsOf(command) };
        return this.write('done', id, { ...(await push(this.provider, code, command.body, options)) });
      }
      case 'consume':
        return this.consume(command);
      case 'ack':
      case 'nack':
        return this.deliveries.get(command.delivery)?.(op === 'ack');
      case 'cancel':
        await this.cancels.get(command.target)?.();
        return this.write('done', id);
      case 'stop':
        await this.stops.get(command.target)?.();
        return this.write('done', id);
      case 'close':
        await Promise.all([this.provider.close(), this.client.close()]);
        return this.write('done', id);
      default: {
        const handler = this.streams.get(command.stream);
        // A stream command fails only if the stream has stopped.
        if (handler) handler.last = handler.last.then(() => this.act(handler, command)).catch(() => {});
      }
    }
  }

  private async subscribe(command: Command): Promise<void> {
    const { id, code, filter, removals, start, paused } = command;
    const options = { ...(filter && { filter }), ...(removals && { removals }), ...(start && { start }) };
    const subscription = this.client.subscribe(code, { ...options, params: this.paramsOf(command) });
    this.cancels.set(id, () => subscription.close());
    subscription.on('snapshot', () => this.write('snapshotEnd', id));
    subscription.on('status', ({ state }) => this.write('status', id, { state }));
    subscription.on('gap', ({ count, reason }) => this.write('gap', id, { count, reason }));
    const messages = subscription[Symbol.asyncIterator]();
    if (paused) {
      const resumed = new Promise<void>((resolve) => this.resumes.set(id, resolve));
      // Events overtake the messages of an idle loop after 2 seconds, but wait for a listener for any time.
      subscription.once('message', () => resumed);
      await resumed;
    }
    for await (const message of messages) {
      this.write('message', id, { ...fieldsOf(message), snapshot: message.snapshot, removed: message.removed });
    }
    this.write('done', id);
  }

  private table(command: Command): Promise<void> {
    const { id, code, filter = '' } = command;
    const table = this.client.table(code, this.paramsOf(command), { filter, decode: (message) => message.text() });
    this.cancels.set(id, () => table.close());
    const report = () => this.write('table', id, { status: table.status, rows: Object.fromEntries(table) });
    table.on('change', report);
    return new Promise((resolve, reject) => {
      table.on('status', (status) => {
        report();
        if (table.error !== undefined) reject(table.error);
        else if (status === 'ended') resolve(this.write('done', id));
      });
    });
  }

  private provide({ id, code, echo }: Command): void {
    const provided = this.provider.provide(code, (stream) => {
      if (echo) return stream.params;
      const number = ++this.handlerCalls;
      this.write('started', id, { stream: number, params: JSON.stringify(stream.params) });
      stream.signal.addEventListener('abort', () => {
        this.streams.delete(number);
        this.write('stopped', id, { stream: number });
      });
      // The request's next handler waits until this one has returned.
      return new Promise<void>((resolve, fail) => {
        this.streams.set(number, { stream, fail, last: Promise.resolve() });
        stream.signal.addEventListener('abort', () => resolve());
      });
    });
    this.cancels.set(id, () => provided.withdraw());
  }

  private async act({ stream, fail }: RunningHandler, command: Command): Promise<void> {
    const { op, body, removed = false } = command;
    const { code } = command as { code?: unknown };
    if (op === 'respond') while (!stream.respond(body, { ...metaOf(command), removed })) await stream.drained();
    else if (op === 'stale') stream.stale(command.reason);
    else if (op === 'gap') stream.gap();
    else if (op === 'end') stream.end();
    else if (op === 'fail')
      fail(code ? new TrunklineError(code as ErrorCode) : new Error('the case fails the handler'));
  }

  private consume({ id, code, group, window, concurrency }: Command): Promise<void> {
    const consumer = this.client.consume(code, { group, window, concurrency }, (message) => this.handle(id, message));
    this.cancels.set(id, () => consumer.close());
    this.stops.set(id, () => consumer.stop());
    return new Promise((_, reject) => consumer.on('end', reject));
  }

  protected async handle(id: number, message: QueueMessage): Promise<void> {
    const delivery = ++this.handlerCalls;
    const { deliveries, redelivered } = message;
    this.write('delivery', id, { delivery, ...fieldsOf(message), deliveries, redelivered });
    const succeeded = await new Promise((resolve) => this.deliveries.set(delivery, resolve));
    this.deliveries.delete(delivery);
    if (!succeeded) throw new Error('the case rejects the message');
  }
}
