import { text } from './checks.js';
import { type ConnectOptions, type ConnectTarget, connectionOf, sessionLimits } from './connect-options.js';
import { TrunklineError } from './errors.js';
import { type Clock, type Log, type Random, silentLog, type Transport } from './ports.js';
import type { Connection } from './sessions/connection.js';
import { Flusher } from './sessions/flusher.js';
import type { SessionContext } from './sessions/session-types.js';
import { Turns } from './sessions/turns.js';
import { type Alarm, MAX_DELAY, Timers } from './timers.js';
import { PageTransport } from './transports/ws/page.js';

// What `connect.ts` and `node.ts` give to programs, for pages and their workers: no module of Node is reached from here.

export type { ConnectCurve, ConnectOptions, ConnectTarget } from './connect-options.js';

/** What is used of the browser beside what Node has, too. A worker has no document. */
interface PageGlobals {
  readonly document?: { readonly visibilityState: string };
  addEventListener?(name: string, listener: () => void, capture: boolean): void;
  removeEventListener?(name: string, listener: () => void, capture: boolean): void;
}
const page = globalThis as unknown as PageGlobals;

/** Events after which a page may have slept; all of them pass the window when they are captured. */
const WAKING = ['visibilitychange', 'pageshow', 'resume', 'online'];

const clock: Clock = { now: () => performance.now() };

const random: Random = {
  next: () => Math.random(),
  bytes: (length) => crypto.getRandomValues(new Uint8Array(length)),
};

/** The log of a client or provider that is given none: what nobody listens to must not vanish. */
export const consoleLog: Log = {
  ...silentLog,
  warn: (fields, message) => console.warn(`trunkline: ${message}`, fields),
  error: (fields, message) => console.error(`trunkline: ${message}`, fields),
};

/** In a page there is nothing to do: this is for processes of Node.js. */
export function collectGarbageEarly(): void {}

/** Calls `advance` at the deadline. What is due now does not wait for `setTimeout`, which browsers hold back. */
class PageAlarm implements Alarm {
  private timeout: ReturnType<typeof setTimeout> | undefined = undefined;
  private at = 0;
  private posted = false;
  private readonly channel = new MessageChannel();

  constructor(private readonly advance: () => void) {
    (this.channel.port1 as unknown as { onmessage: () => void }).onmessage = () => {
      this.posted = false;
      this.advance();
    };
  }

  set(deadline: number): void {
    const now = clock.now();
    if (deadline <= now) {
      if (!this.posted) this.channel.port2.postMessage(undefined);
      this.posted = true;
      return;
    }
    if (this.timeout !== undefined) {
      if (this.at <= deadline) return;
      clearTimeout(this.timeout);
    }
    const delay = Math.min(MAX_DELAY, Math.ceil(deadline - now));
    this.at = now + delay;
    this.timeout = setTimeout(() => {
      this.timeout = undefined;
      this.advance();
    }, delay);
  }

  clear(): void {
    clearTimeout(this.timeout);
    this.timeout = undefined;
  }
}

const instance = random.bytes(16);

function contextOf({ name = 'browser', limits }: ConnectOptions, timers: Timers): SessionContext {
  return {
    clock,
    timers,
    random,
    // called as a function of its own: browsers refuse it as a method of something else
    flusher: new Flusher((run) => queueMicrotask(run)),
    turns: new Turns(clock, timers),
    identity: { instance, name: text('name', name) },
    limits: sessionLimits(limits),
  };
}

/** Timers and transport of one connection, which drive each other. */
class PageRuntime {
  readonly timers: Timers = new Timers(clock, new PageAlarm(() => this.timers.advance()));
  // what comes drives the timers, too: those of a hidden page run once a minute, and its session would be given up
  private readonly transport = new PageTransport(() => this.timers.advance());
  connection: Connection | undefined = undefined;

  private readonly wake = (): void => {
    if (page.document?.visibilityState !== 'hidden') this.woken();
  };

  open(): Transport & { close(): Promise<void> } {
    const { transport, wake } = this;
    for (const name of WAKING) page.addEventListener?.(name, wake, true);
    return {
      listen: () => transport.listen(),
      dial: (address, events) => transport.dial(address, events),
      close: () => {
        for (const name of WAKING) page.removeEventListener?.(name, wake, true);
        return transport.close();
      },
    };
  }

  /**
   * The page may have slept, and the network may have forgotten its connection without a word. So a connection that has been
   * silent for too long gets one more heartbeat's time to show that it stands.
   */
  private woken(): void {
    const { transport, connection } = this;
    this.timers.advance();
    transport.hurry();
    const session = connection?.session;
    if (connection === undefined || session?.state !== 'open') return;
    session.ping();
    const { receivedAt } = transport;
    if (Date.now() - receivedAt <= session.liveness.allowed) return;
    const heartbeat = session.liveness.allowed / connection.context.limits.livenessFactor;
    setTimeout(() => {
      if (transport.receivedAt === receivedAt) transport.renew();
    }, heartbeat);
  }
}

/** A connection by the browser's WebSocket, or the given one. @throws TrunklineError ADDRESS_INVALID, OPTION_INVALID */
export function openConnection(target: ConnectTarget, options: ConnectOptions = {}): Connection {
  if (options.curve !== undefined) {
    throw new TrunklineError('OPTION_INVALID', 'curve is for programs: a page is encrypted by wss://');
  }
  let runtime: PageRuntime | undefined;
  const made = () => {
    runtime ??= new PageRuntime();
    return runtime;
  };
  const connection = connectionOf(target, options, {
    log: options.log ?? consoleLog,
    context: () => contextOf(options, made().timers),
    transport: () => options.transport ?? made().open(),
  });
  if (runtime !== undefined) runtime.connection = connection;
  return connection;
}
