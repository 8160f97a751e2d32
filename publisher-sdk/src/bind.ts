import {
  checkCurveAddresses,
  guardedLog,
  isEncryptionOption,
  KnownOptions,
  type Lenient,
  type Log,
  missingProtection,
  type Opened,
  parseAddress,
  type payload,
  type ServiceTypes,
  type SessionLimits,
  sameText,
  type Transport,
  TrunklineError,
  text,
} from '@trunkline/proto/internal';
import { type CurveOptions, consoleLog, nodeContext } from '@trunkline/proto/internal/connect';
import { openTransport } from '@trunkline/proto/internal/node';
import { Provider } from './provider.js';
import type { TypedProvider } from './typed-provider.js';

/** Options of `bind()`. */
export interface BindOptions {
  /** Display name shown to operators. It is never used for authentication. Default: `node-<pid>`. */
  readonly name?: string;
  /** Token that a dispatcher must present to connect. An address that other machines can reach requires it, or `curve`. */
  readonly token?: string;
  /** Logger. Default: warnings and errors are written to the console. */
  readonly log?: Log;
  /** Overrides for session limits such as the heartbeat interval and the maximum message size. */
  readonly limits?: Partial<SessionLimits>;
  /** Maximum number of connected dispatchers. Default: 64. */
  readonly maxSessions?: number;
  /**
   * Time after the end of a subscription for which the request's next handler waits for the old one to stop, in
   * milliseconds, or `Infinity`. If the option is set, the stream is stale meanwhile. Default: 4000.
   */
  readonly cleanupTimeoutMs?: number | undefined;
  /**
   * Enables ZeroMQ CURVE encryption with this key pair (see docs/security.md). `allowedKeys` lists the dispatchers that
   * may connect, and is required if other machines can reach the address. Default: no encryption.
   */
  readonly curve?: Omit<CurveOptions, 'serverKey'>;
  /** Custom transport to use instead of the built-in ones. It is closed with the provider. */
  readonly transport?: Transport & { close(): Promise<void> };
}

const known = new KnownOptions<BindOptions>(
  'bind',
  {
    name: true,
    token: true,
    log: true,
    limits: true,
    maxSessions: true,
    cleanupTimeoutMs: true,
    curve: true,
    transport: true,
  },
  (name) => name === 'token' || isEncryptionOption(name),
);
const knownToCurve = new KnownOptions<NonNullable<BindOptions['curve']>>(
  'the option curve of bind',
  { publicKey: true, secretKey: true, allowedKeys: true },
  () => true,
);

/**
 * Creates a provider that listens on a static address, to which dispatchers connect as their forwarding table
 * specifies. If the port is `0` or `*`, `provider.address` contains the port that the system chose.
 * @typeParam Services Optional types of the services, against which the compiler checks codes, params and bodies.
 * @throws TrunklineError ADDRESS_INVALID, ADDRESS_IN_USE or OPTION_INVALID.
 */
export function bind<Services extends ServiceTypes<Services> = never, Target extends string = never>(
  address: Target | string,
  options?: Lenient<BindOptions>,
): Promise<Opened<Services, Target, TypedProvider<Services>, Provider>>;
export async function bind(address: string, options: Lenient<BindOptions> = {}): Promise<Provider> {
  const { token, maxSessions, cleanupTimeoutMs } = options;
  if (typeof address !== 'string') throw new TrunklineError('ADDRESS_INVALID', 'an address must be a string');
  if (token !== undefined) text('token', token);
  if (maxSessions !== undefined && !(Number.isInteger(maxSessions) && maxSessions > 0)) {
    throw new TrunklineError('OPTION_INVALID', 'maxSessions must be a positive integer');
  }
  const { curve } = options;
  if (curve !== undefined && options.transport !== undefined) {
    throw new TrunklineError('OPTION_INVALID', 'the options curve and transport cannot be combined');
  }
  const log = guardedLog(options.log ?? consoleLog);
  known.check(options, log);
  if (curve !== undefined) {
    knownToCurve.check(curve, log);
    checkCurveAddresses([address]);
  }
  checkReach(address, options);
  const provider = new Provider({ log, cleanupTimeoutMs, dispose: () => transport.close() });
  const transport = options.transport ?? openTransport({ log, curve });
  const host = provider.host(nodeContext(options), {
    ...(maxSessions === undefined ? {} : { maxSessions }),
    ...(token === undefined ? {} : { authenticate: (hello) => refusal(hello, token) }),
  });
  try {
    provider.address = (await transport.listen(address, host)).address;
  } catch (error) {
    await provider.close();
    throw error;
  }
  return provider;
}

const UNPROTECTED = {
  credentials: 'pass { token: SECRET } and set the same "token" in the dispatcher, or bind to 127.0.0.1',
  allowlist: "list the dispatchers' public keys, as in { curve: { publicKey, secretKey, allowedKeys: [KEY] } }",
};

/** A client that connects to a provider directly would bypass the dispatcher's roles. */
function checkReach(address: string, { token = '', curve, transport }: Lenient<BindOptions>): void {
  // A custom transport can have addresses of its own.
  if (transport !== undefined && !/^(tcp|wss?):/.test(address)) return;
  const keys = curve && { hasAllowlist: curve.allowedKeys !== undefined };
  const missing = missingProtection(parseAddress(address, { listen: true }), token !== '', keys);
  if (missing === undefined) return;
  throw new TrunklineError(
    'OPTION_INVALID',
    `anyone on the network could connect to ${address}: ${UNPROTECTED[missing]}`,
  );
}

function refusal(hello: payload.Hello, token: string): TrunklineError | undefined {
  return sameText(hello.token, token) ? undefined : new TrunklineError('UNAUTHENTICATED');
}
