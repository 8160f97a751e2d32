import { shown, text } from './checks.js';
import { TrunklineError } from './errors.js';
import { KnownOptions } from './known-options.js';
import type { Log, Random, Transport } from './ports.js';
import { Connection, type ConnectionOptions } from './sessions/connection.js';
import {
  defaultSessionLimits,
  type SessionContext,
  type SessionLimits,
  type WaitingEvent,
} from './sessions/session-types.js';
import { MAX_DELAY } from './timers.js';

// What `connect` takes, in a program as in a page.

/** Keys of a dialling process, in Z85 (40 characters). */
export interface ConnectCurve {
  /** The public key that the peer must have; a function when it depends on the address. */
  readonly serverKey: string | ((address: string) => string);
  /** The own pair, for a peer that lists who may come in. Default: a new pair, known to nobody. */
  readonly publicKey?: string;
  readonly secretKey?: string;
}

export interface ConnectOptions {
  /** Shown to operators; never identity. Default: `process.title` and pid. */
  readonly name?: string;
  /** Credentials, if the peer asks for them. A function is asked anew for each session: tokens may expire. */
  readonly token?: string | (() => string | Promise<string>);
  /** Gives up waiting for the first session. */
  readonly signal?: AbortSignal;
  /** How long to wait for the first session, ms, 1..2^31-1; then TIMEOUT says what is missing. Default: for ever. */
  readonly timeoutMs?: number;
  /**
   * Called when there is no session for a second, with what is missing and why; also after a lost connection. The same
   * as a listener for the event `waiting`, which cannot be there before `connect` resolves. Without one it is logged.
   */
  readonly onWaiting?: (waiting: WaitingEvent) => void;
  readonly log?: Log;
  readonly limits?: Partial<SessionLimits>;
  /** How long one of several addresses is tried before the next, ms. Default 2,000. */
  readonly attemptMs?: number;
  /** Tries several addresses in an order by chance, so that clients spread over the nodes of a cluster. Default: as they stand. */
  readonly shuffle?: boolean;
  /** Encrypts, and proves who both ends are (ZeroMQ's CURVE); docs/security.md. Default: neither. */
  readonly curve?: ConnectCurve;
  /** Another transport than the scheme of the address stands for, closed with the connection. */
  readonly transport?: Transport & { close(): Promise<void> };
}

const known = new KnownOptions<ConnectOptions>('connect', {
  name: true,
  token: true,
  signal: true,
  timeoutMs: true,
  onWaiting: true,
  log: true,
  limits: true,
  attemptMs: true,
  shuffle: true,
  curve: true,
  transport: true,
});

/** Where to connect: an address, several that are tried in order, or a connection that another role of this process has. */
export type ConnectTarget = string | readonly string[] | Connection;

/** Least value of each limit; 0 would mean at once, without end. */
const minLimits: Required<SessionLimits> = {
  heartbeat: 1,
  livenessFactor: 2,
  patience: 0,
  maxMessage: 1024,
  receiveWindow: 1024,
  helloAfter: 1,
  helloCap: 1,
};

/** The limits completed from the defaults. @throws TrunklineError OPTION_INVALID: not a whole number in its range */
export function sessionLimits(given: Partial<SessionLimits> = {}): SessionLimits {
  const limits = { ...defaultSessionLimits };
  for (const name of Object.keys(limits) as (keyof SessionLimits)[]) {
    const value = given[name] ?? limits[name];
    limits[name] = between(`limits.${name}`, value, minLimits[name], MAX_DELAY);
  }
  between('limits.heartbeat times limits.livenessFactor', limits.heartbeat * limits.livenessFactor, 1, MAX_DELAY);
  return limits;
}

function between(name: string, value: unknown, low: number, high: number): number {
  if (Number.isInteger(value) && (value as number) >= low && (value as number) <= high) return value as number;
  throw new TrunklineError(
    'OPTION_INVALID',
    `${name} must be a whole number from ${low} to ${high}, not ${shown(value)}`,
  );
}

function shuffled(addresses: readonly string[], random: Random): string[] {
  const left = [...addresses];
  return addresses.flatMap(() => left.splice(Math.floor(random.next() * left.length), 1));
}

/** What a connection is made with. */
export interface ConnectionParts {
  readonly log: Log;
  context(): SessionContext;
  transport(): Transport & { close(): Promise<void> };
  readonly prove?: ConnectionOptions['prove'];
}

/** A new connection, or the given one. @throws TrunklineError ADDRESS_INVALID, OPTION_INVALID */
export function connectionOf(target: ConnectTarget, options: ConnectOptions, parts: ConnectionParts): Connection {
  const { attemptMs, timeoutMs, onWaiting, token } = options;
  const { log } = parts;
  known.check(options, log);
  if (timeoutMs !== undefined) between('timeoutMs', timeoutMs, 1, MAX_DELAY);
  if (onWaiting !== undefined && typeof onWaiting !== 'function') {
    throw new TrunklineError('OPTION_INVALID', 'onWaiting must be a function');
  }
  if (target instanceof Connection) return target;
  const addresses = typeof target === 'string' ? [target] : [...target];
  for (const address of addresses) {
    if (typeof address !== 'string') throw new TrunklineError('ADDRESS_INVALID', 'an address must be a string');
  }
  const context = parts.context();
  if (attemptMs !== undefined) between('attemptMs', attemptMs, 1, MAX_DELAY);
  const credentials = token === undefined || typeof token === 'function' ? token : text('token', token);
  const transport = parts.transport();
  return new Connection({
    context,
    transport,
    ...(options.shuffle === true
      ? { addresses: shuffled(addresses, context.random), order: 'shuffled' }
      : { addresses }),
    log,
    dispose: () => transport.close(),
    ...(parts.prove === undefined ? {} : { prove: parts.prove }),
    ...(credentials === undefined ? {} : { token: credentials }),
    ...(attemptMs === undefined ? {} : { attempt: attemptMs }),
  });
}
