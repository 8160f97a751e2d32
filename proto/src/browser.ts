import { text } from './checks.js';
import { type ConnectOptions, type ConnectTarget, connectionOf, sessionLimits } from './connect-options.js';
import { TrunklineError } from './errors.js';
import type { Lenient } from './lenient.js';
import { type Clock, type Log, type Random, silentLog, type Transport } from './ports.js';
import type { Connection } from './sessions/connection.js';
import { Flusher } from './sessions/flusher.js';
import type { SessionContext } from './sessions/session-types.js';
import { Turns } from './sessions/turns.js';
import { type Alarm, MAX_DELAY, Timers } from './timers.js';
import { BrowserTransport } from './transports/ws/browser-transport.js';

// Browser and web worker counterpart of `connect.ts` and `node.ts`. This file must not import any Node.js module.

export type { ConnectCurve, ConnectOptions, ConnectTarget } from './connect-options.js';

/** The browser globals used here that Node.js lacks. A web worker has no `document`. */
interface BrowserGlobals {
  readonly document?: { readonly visibilityState: string };
  addEventListener?(name: string, listener: () => void, capture: boolean): void;
  removeEventListener?(name: string, listener: () => void, capture: boolean): void;
}
const page = globalThis as unknown as BrowserGlobals;

/**
 * DOM events that can follow a suspension of the page. A capturing listener on the window receives all of these events.
 */
const WAKE_EVENTS = ['visibilitychange', 'pageshow', 'resume', 'online'];

const clock: Clock = { now: () => performance.now() };

const random: Random = {
  next: () => Math.random(),
  bytes: (length) => crypto.getRandomValues(new Uint8Array(length)),
};

/**
 * Default logger of clients and providers. It writes warnings and errors to the console, so that unhandled events stay
 * visible.
 * @internal
 */
export const consoleLog: Log = {
  ...silentLog,
  warn: (fields, message) => console.warn(`trunkline: ${message}`, fields),
  error: (fields, message) => console.error(`trunkline: ${message}`, fields),
};

/** Does nothing in a browser. In Node.js, this function tunes garbage collection for high throughput. */
export function collectGarbageEarly(): void {}

/**
 * Timer driver for browsers. It uses `setTimeout` for a future deadline and a MessageChannel for a deadline that is
 * already due, because browsers throttle `setTimeout`.
 */
class BrowserAlarm implements Alarm {
  private timeout: ReturnType<typeof setTimeout> | undefined = undefined;
  private at = 0;
  private posted = false;
  private readonly channel = new MessageChannel();

  constructor(private readonly advance: () => void) {
    const port = this.channel.port1 as unknown as { onmessage: () => void; unref?(): void };
    port.onmessage = () => {
      this.posted = false;
      this.advance();
    };
    // Under jsdom, this is a port of Node.js, which would keep the test runner from exiting.
    port.unref?.();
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

function contextOf({ name = 'browser', limits }: Lenient<ConnectOptions>, timers: Timers): SessionContext {
  return {
    clock,
    timers,
    random,
    // Browsers throw if `queueMicrotask` is called as a method of another object, so wrap it.
    flusher: new Flusher((run) => queueMicrotask(run)),
    turns: new Turns(clock, timers),
    identity: { instance, name: text('name', name) },
    limits: sessionLimits(limits),
    mayDelayTimers: true,
  };
}

/** The timers and transport of one browser connection. */
class BrowserRuntime {
  readonly timers: Timers = new Timers(clock, new BrowserAlarm(() => this.timers.advance()));
  // Check for due timers whenever data arrives. In a hidden page, `setTimeout` fires only once a minute, so heartbeats
  // would be late and the session would time out.
  private readonly transport = new BrowserTransport(() => this.timers.advance());
  connection: Connection | undefined = undefined;

  private readonly wake = (): void => {
    if (page.document?.visibilityState !== 'hidden') this.woken();
  };

  open(): Transport & { close(): Promise<void> } {
    const { transport, wake } = this;
    for (const name of WAKE_EVENTS) page.addEventListener?.(name, wake, true);
    return {
      listen: () => transport.listen(),
      dial: (address, events) => transport.dial(address, events),
      close: () => {
        for (const name of WAKE_EVENTS) page.removeEventListener?.(name, wake, true);
        return transport.close();
      },
    };
  }

  /**
   * Checks the connection after the page may have been suspended, since the network may have dropped it silently. A
   * connection that has been idle for too long gets one more heartbeat interval to respond before it is replaced.
   */
  private woken(): void {
    const { transport, connection } = this;
    this.timers.advance();
    transport.reconnectNow();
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

/**
 * Opens a connection over the browser's WebSocket, or returns `target` if it is already a connection.
 * @throws TrunklineError ADDRESS_INVALID or OPTION_INVALID.
 * @internal
 */
export function openConnection(target: ConnectTarget, options: Lenient<ConnectOptions> = {}): Connection {
  if (options.curve !== undefined) {
    throw new TrunklineError(
      'OPTION_INVALID',
      'curve is not supported in browsers: use a wss:// address for encryption',
    );
  }
  let runtime: BrowserRuntime | undefined;
  const made = () => {
    runtime ??= new BrowserRuntime();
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
