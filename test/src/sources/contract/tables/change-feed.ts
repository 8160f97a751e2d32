import { EventEmitter } from 'node:events';
import type { SourceIo } from '../../../../../dispatcher/dist/sources/process/io.js';
import type { OpenResponse } from '../../../../../dispatcher/dist/sources/process/network/transport.js';
import type { SimProcess } from '../../../support/simulated-runtime.js';
import { Pipe, systemError } from '../upstream/pipe.js';
import type { Model, Row } from './model.js';
import { API, bodyOf, HOST, PAGE, responseOf, SELECTION, Upstream } from './upstream.js';

/** Interval of the keepalives, in ms. */
const KEEPALIVE = 10_000;
/** Time between two messages of a slow replay, in ms. A pause of half a second would look like its end. */
const SLOW_STEP = 150;

export const FEEDS = {
  'event stream': { name: 'upstream', path: '/rows', stream: 'sse' },
  'resumed event stream': { name: 'upstream', path: '/rows', stream: 'sse', resumes: true },
  lines: { name: 'upstream', path: '/rows', stream: 'lines' },
  WebSocket: { name: 'upstream' },
  command: { command: ['upstream'] },
};

/** The runner's end of a connection. Messages are delayed, but stay in order. */
interface Connection {
  readonly runner: SimProcess;
  busyUntil: number;
  write(text: string, id?: number): void;
  end(isOrderly: boolean): void;
}

/** Begins each connection with the latest version of every row, in the order of their changes, as CouchDB does. */
export class ChangeFeed extends Upstream {
  readonly options;
  private readonly connections = new Set<Connection>();
  /** Whether the first message has all rows, and is declared as a snapshot. */
  private readonly isDeclared: boolean;
  private readonly replaysDeletions: boolean;
  /** Whether the server continues after `Last-Event-ID`. Otherwise it skips to the present. */
  private readonly resumes: boolean;

  constructor(
    model: Model,
    private readonly kind: keyof typeof FEEDS,
  ) {
    super(model);
    const { dice } = model.world;
    this.isDeclared = kind !== 'resumed event stream' && dice.chance(0.25);
    this.replaysDeletions = dice.chance(0.6);
    this.resumes = kind === 'resumed event stream' || dice.chance(0.5);
    const declared = this.isDeclared && { each: '/rows/*', snapshot: { '/isWhole': true } };
    const messages = { ...SELECTION, removed: { '/deleted': true }, ...declared };
    const shared = kind === 'WebSocket' ? { websocket: `ws://${HOST}`, proxy: false } : API;
    this.options =
      kind === 'command'
        ? { source: { ...FEEDS[kind], ...messages } }
        : { shared, source: { ...FEEDS[kind], messages } };
    model.onChange = (row) => {
      for (const connection of this.connections) this.sendChange(connection, row);
    };
  }

  ioOf(runner: SimProcess): SourceIo {
    return {
      transport: this.transportOf(runner, (_, headers, signal) => this.answer(runner, headers, signal)),
      openSocket: () => this.openSocket(runner),
      startCommand: async () => this.startCommand(runner),
    };
  }

  override disturb(): void {
    const { model } = this;
    for (const connection of [...this.connections]) {
      // The end can overtake messages that are under way.
      connection.end(model.world.dice.chance(0.5));
      this.close(connection);
      model.count(connection.busyUntil > model.world.now + SLOW_STEP ? 'interrupted snapshots' : 'reconnections');
    }
  }

  private close(connection: Connection): void {
    if (this.connections.delete(connection)) this.model.world.trace('the connection ends');
  }

  private textOf(row: Row): string {
    return JSON.stringify(this.isDeclared ? { rows: [row] } : row);
  }

  private connect(ends: Omit<Connection, 'busyUntil'>, lastId?: string): Connection {
    const { model } = this;
    const { world } = model;
    const connection = { ...ends, busyUntil: world.now + 20 };
    const step = world.dice.pick([0, 0, SLOW_STEP]);
    const since = lastId === undefined ? 0 : this.resumes ? Number(lastId) : model.version;
    const rows = model.changesSince(since).filter(({ deleted }) => !deleted || since > 0 || this.replaysDeletions);
    this.connections.add(connection);
    if (since > 0) model.count('resumed connections');
    if (this.isDeclared) this.send(connection, JSON.stringify({ isWhole: true, rows: model.rows }), model.version);
    else {
      for (const row of rows) {
        connection.busyUntil += step;
        this.send(connection, this.textOf(row), row.version);
      }
    }
    this.caughtUp(connection);
    const keepAlive = () => {
      if (!this.connections.has(connection) || !connection.runner.alive) return this.close(connection);
      this.send(connection, 'ping');
      this.caughtUp(connection);
      world.later(KEEPALIVE, keepAlive);
    };
    world.later(KEEPALIVE, keepAlive);
    return connection;
  }

  /** A command's line that is not JSON is a status line, and no lost change. */
  private sendChange(connection: Connection, row: Row): void {
    const isDamaged = this.kind !== 'command' && this.model.world.dice.chance(this.share / 10);
    if (isDamaged) this.model.count('unreadable messages');
    this.send(connection, this.textOf(row).slice(0, isDamaged ? -1 : undefined), row.version);
    this.caughtUp(connection);
  }

  private caughtUp(connection: Connection): void {
    const { model } = this;
    const { version } = model;
    this.deliver(connection, () => version === model.version && model.settle());
  }

  private send(connection: Connection, text: string, id?: number): void {
    this.deliver(connection, () => {
      this.model.world.trace(`${connection.runner.name} reads ${text}`);
      connection.write(text, id);
    });
  }

  private deliver(connection: Connection, task: () => void): void {
    const { world } = this.model;
    connection.busyUntil = Math.max(connection.busyUntil, world.now + 10);
    world.later(connection.busyUntil - world.now, () => this.connections.has(connection) && task(), connection.runner);
  }

  private answer(runner: SimProcess, sent: Record<string, string>, signal: AbortSignal): OpenResponse | undefined {
    const { model } = this;
    const isLines = this.kind === 'lines';
    const headers = { 'content-type': isLines ? 'application/x-ndjson' : 'text/event-stream' };
    const frame = (text: string, id?: number) =>
      isLines ? `${text}\n` : `${id ? `id: ${id}\n` : ''}data: ${text}\n\n`;
    const body = new Pipe();
    signal.addEventListener('abort', () => body.end(signal.reason));
    const fault = this.drawFault();
    const { rows } = model;
    const half = rows.slice(0, Math.ceil(rows.length / 2));
    switch (fault) {
      case 'status 202':
      case 'status 206':
        if (this.isDeclared) body.write(frame(JSON.stringify({ isWhole: true, rows: half })));
        else for (const row of half) body.write(frame(this.textOf(row)));
        model.world.later(5000, () => body.end());
        return responseOf(fault === 'status 202' ? 202 : 206, headers, body);
      case 'truncated gzip': {
        // A server that resumes would not send its snapshot again.
        const texts = 'last-event-id' in sent ? [] : rows.map((row) => frame(this.textOf(row)));
        return responseOf(200, headers, this.truncated(texts.join('')));
      }
      case 'HTML page':
        return responseOf(200, { 'content-type': 'text/html' }, bodyOf(PAGE));
      case 'status 404':
      case 'status 503':
        return responseOf(fault === 'status 404' ? 404 : 503, headers, bodyOf(''));
      case 'reset':
        return responseOf(200, headers, bodyOf('', systemError('ECONNRESET')));
      case 'no answer':
        return undefined;
    }
    const write = (text: string, id?: number) => body.write(frame(text, id));
    const end = (isOrderly: boolean) => body.end(isOrderly ? undefined : systemError('ECONNRESET'));
    const connection = this.connect({ runner, write, end }, sent['last-event-id']);
    signal.addEventListener('abort', () => this.close(connection));
    return responseOf(200, headers, body);
  }

  private openSocket(runner: SimProcess): ReturnType<SourceIo['openSocket']> {
    let connection: Connection | undefined;
    const close = () => {
      socket.readyState = 3;
      if (connection !== undefined) this.close(connection);
    };
    const socket = Object.assign(new EventEmitter(), { readyState: 0, ping() {}, close, terminate: close });
    const answer = () => {
      if (socket.readyState !== 0) return;
      const fault = this.drawFault(['status 503', 'reset', 'no answer']);
      if (fault === 'status 503') socket.emit('unexpected-response', {}, { statusCode: 503, headers: {} });
      if (fault === 'reset') socket.emit('error', systemError('ECONNRESET'));
      if (fault !== undefined) return;
      socket.readyState = 1;
      connection = this.connect({
        runner,
        write: (text) => socket.emit('message', Buffer.from(text), false),
        end: (isOrderly) => runner.alive && socket.emit('close', isOrderly ? 1000 : 1006),
      });
      socket.emit('open');
    };
    this.model.world.later(50, answer, runner);
    return socket as unknown as ReturnType<SourceIo['openSocket']>;
  }

  private startCommand(runner: SimProcess) {
    const [stdout, stderr] = [new Pipe(), new Pipe()];
    const { promise: gone, resolve: exit } = Promise.withResolvers<void>();
    const stop = () => {
      this.close(connection);
      stdout.end();
      stderr.end();
      exit();
    };
    const connection = this.connect({ runner, write: (text) => stdout.write(`${text}\n`), end: stop });
    return { stdout, stderr, gone, stop, exited: gone.then(() => ({ exit: 137, message: '' })) };
  }
}
