import { shown, text } from './checks.js';
import { TrunklineError } from './errors.js';
import { KnownOptions } from './known-options.js';
import type { Lenient } from './lenient.js';
import type { Log, Random, Transport } from './ports.js';
import { checkCurveAddresses, isEncryptionOption } from './security-options.js';
import { Connection, type ConnectionOptions } from './sessions/connection.js';
import {
  defaultSessionLimits,
  type SessionContext,
  type SessionLimits,
  type WaitingEvent,
} from './sessions/session-types.js';
import { guardedLog } from './thrown.js';
import { MAX_DELAY } from './timers.js';

// Options of `connect`, shared by Node.js and browsers.

/** ZeroMQ CURVE keys for an outgoing connection. Each key is 40 characters of Z85. */
export interface ConnectCurve {
  /** Public key of the dispatcher, or a function that returns the key for an address. */
  readonly serverKey: string | ((address: string) => string);
  /** Public key of this client, for a dispatcher that allows only listed keys. Default: a newly generated key pair. */
  readonly publicKey?: string;
  /** Secret key of this client. Required if `publicKey` is set. */
  readonly secretKey?: string;
}

/** Options of `connect()`. */
export interface ConnectOptions {
  /**
   * Display name shown to operators. It is never used for authentication. Default: `node-<pid>`, or `browser` in a
   * browser.
   */
  readonly name?: string;
  /**
   * Authentication token, or a function that returns one. The function is called for every new session, and again
   * before the token expires, so that the session continues with the new token. Logging an SDK object does not show the
   * token, unless the logger evaluates hidden getters.
   */
  readonly token?: string | (() => string | Promise<string>);
  /** Aborting this signal cancels the wait for the first session, and `connect` rejects with ABORTED. */
  readonly signal?: AbortSignal;
  /**
   * Timeout for the first session, in milliseconds (1..2^31-1). On expiry, `connect` rejects with a TIMEOUT that states
   * the cause. Default: no timeout.
   */
  readonly timeoutMs?: number;
  /**
   * Called with the cause when the client has been without a session for one second, at startup or after a disconnect.
   * Unlike a `waiting` listener added later, it also works while `connect` is pending. Default: the cause is logged.
   */
  readonly onWaiting?: (waiting: WaitingEvent) => void;
  /** Logger. Default: warnings and errors are written to the console. */
  readonly log?: Log;
  /** Overrides for session limits such as the heartbeat interval and the receive window. */
  readonly limits?: Partial<SessionLimits>;
  /**
   * Time to try one address before failing over to the next, in milliseconds. For an address that stays silent, it
   * doubles with each round, up to five times this value. A single address has only the handshake timeout of its
   * transport, and then five times this value for the session. Default: 2,000.
   */
  readonly attemptMs?: number;
  /** Tries the addresses in random order, which spreads clients over the nodes of a cluster. Default: false. */
  readonly shuffle?: boolean;
  /** Enables encryption and mutual authentication with ZeroMQ CURVE (see docs/security.md). Default: no encryption. */
  readonly curve?: ConnectCurve;
  /** Custom transport to use instead of the one that the address scheme selects. It is closed with the connection. */
  readonly transport?: Transport & { close(): Promise<void> };
}

const known = new KnownOptions<ConnectOptions>(
  'connect',
  {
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
  },
  isEncryptionOption,
);
const knownToCurve = new KnownOptions<ConnectCurve>(
  'the option curve of connect',
  { serverKey: true, publicKey: true, secretKey: true },
  () => true,
);

/** The options that belong to a connection, and not to the client or provider that uses it. */
const CONNECTION_OPTIONS = ['name', 'token', 'curve', 'transport', 'limits', 'attemptMs', 'shuffle'] as const;
const openedWith = new WeakMap<Connection, Lenient<ConnectOptions>>();

/**
 * Warns about options that differ from those with which the connection was opened.
 * @throws TrunklineError OPTION_INVALID if `curve` asks for encryption that the connection lacks.
 */
function checkShared(connection: Connection, options: Lenient<ConnectOptions>, log: Log): void {
  const original = openedWith.get(connection);
  const why = 'on a shared connection: pass it to the first connect';
  if (options.curve !== undefined && original?.curve === undefined)
    throw TrunklineError.ofCall('OPTION_INVALID', `the option curve has no effect ${why}`);
  for (const name of CONNECTION_OPTIONS)
    if (options[name] !== undefined && !isSame(options[name], original?.[name])) known.ignored(name, why, log);
}

/** Compares two options, and the fields of those that are objects. */
function isSame(one: unknown, other: unknown): boolean {
  if (typeof one !== 'object' || typeof other !== 'object' || one === null || other === null) return one === other;
  return Object.entries(one).every(([name, value]) => value === Reflect.get(other, name));
}

/** Resolves a path such as `/trunkline` against the address of the current page, if there is one. */
function absolute(address: string): string {
  const { location } = globalThis as { location?: { readonly href: string } };
  if (!address.startsWith('/') || location === undefined) return address;
  return new URL(address, location.href).href.replace(/^http/, 'ws');
}

/**
 * The target of `connect`: an address, a list of addresses to try in order, or an existing connection to share with
 * another client or provider. In a web page, an address can be a path such as `/trunkline`.
 */
export type ConnectTarget = string | readonly string[] | Connection;

/** Minimum value of each session limit. An interval of 0 would cause a busy loop. */
const minLimits: Required<SessionLimits> = {
  heartbeat: 1,
  livenessFactor: 2,
  patience: 0,
  maxMessage: 1024,
  receiveWindow: 1024,
  helloAfter: 1,
  helloCap: 1,
};

const knownToLimits = new KnownOptions<Partial<SessionLimits>>('the option limits of connect', minLimits);

/**
 * Validates session limits and fills in the defaults.
 * @throws TrunklineError OPTION_INVALID if a limit is not an integer within its range.
 * @internal
 */
export function sessionLimits(given: Lenient<Partial<SessionLimits>> = {}): SessionLimits {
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
  throw TrunklineError.ofCall(
    'OPTION_INVALID',
    `${name} must be an integer from ${low} to ${high}, not ${shown(value)}`,
  );
}

function shuffled(addresses: readonly string[], random: Random): string[] {
  const left = [...addresses];
  return addresses.flatMap(() => left.splice(Math.floor(random.next() * left.length), 1));
}

/** The platform-specific dependencies of a connection. */
export interface ConnectionParts {
  readonly log: Log;
  context(): SessionContext;
  transport(): Transport & { close(): Promise<void> };
  readonly prove?: ConnectionOptions['prove'];
}

/**
 * Creates a connection, or returns `target` if it is already a connection.
 * @throws TrunklineError ADDRESS_INVALID or OPTION_INVALID.
 */
export function connectionOf(
  target: ConnectTarget,
  options: Lenient<ConnectOptions>,
  parts: ConnectionParts,
): Connection {
  const { attemptMs, timeoutMs, onWaiting, token } = options;
  const log = guardedLog(parts.log);
  known.check(options, log);
  if (timeoutMs !== undefined) between('timeoutMs', timeoutMs, 1, MAX_DELAY);
  if (onWaiting !== undefined && typeof onWaiting !== 'function') {
    throw TrunklineError.ofCall('OPTION_INVALID', 'onWaiting must be a function');
  }
  if (target instanceof Connection) {
    checkShared(target.self, options, log);
    return target.self;
  }
  const addresses = (typeof target === 'string' ? [target] : [...target]).map((address) => {
    if (typeof address !== 'string') throw TrunklineError.ofCall('ADDRESS_INVALID', 'an address must be a string');
    return absolute(address);
  });
  if (options.curve !== undefined) {
    knownToCurve.check(options.curve, log);
    // TLS protects a wss:// address in place of CURVE.
    const others = addresses.filter((address) => !address.startsWith('wss:'));
    checkCurveAddresses(others);
    if (others.length < addresses.length) known.ignored('curve', 'on a wss:// address, which uses TLS', log);
  }
  if (options.limits !== undefined) knownToLimits.check(options.limits, log);
  const context = parts.context();
  if (attemptMs !== undefined) between('attemptMs', attemptMs, 1, MAX_DELAY);
  const credentials = token === undefined || typeof token === 'function' ? token : text('token', token);
  const transport = parts.transport();
  const connection = new Connection({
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
  openedWith.set(connection, { ...options });
  return connection;
}
