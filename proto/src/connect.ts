import { format } from 'node:util';
import { text } from './checks.js';
import {
  type ConnectCurve,
  type ConnectOptions,
  type ConnectTarget,
  connectionOf,
  sessionLimits,
} from './connect-options.js';
import { TrunklineError } from './errors.js';
import type { FaultListener } from './fault.js';
import type { Lenient } from './lenient.js';
import { allocate, createNodeTimers, systemClock, systemRandom } from './node.js';
import { type Log, silentLog, type Transport } from './ports.js';
import type { Connection, ConnectionOptions } from './sessions/connection.js';
import { Flusher } from './sessions/flusher.js';
import type { Identity, SessionContext } from './sessions/session-types.js';
import { Turns } from './sessions/turns.js';
import { acceptSlices } from './transports/accept-slices.js';
import { curveKeyBytes, proveKey } from './transports/keys.js';
import { openTransport } from './transports/open.js';
import { curveKeyPair } from './transports/zmq/transport.js';
import { printableLines, printableMessage } from './wire/text.js';

export type { ConnectCurve, ConnectOptions, ConnectTarget } from './connect-options.js';
export { sessionLimits } from './connect-options.js';
export { LogOutput } from './log-output.js';
export { collectGarbageEarly } from './transports/collect-young.js';
export type { CurveOptions } from './transports/settings.js';

const lineOf = (fields: object, message: string) =>
  printableLines(format('trunkline: %s', printableMessage(message), fields));

/**
 * Default logger of clients and providers. It writes warnings and errors to the console, so that unhandled events stay
 * visible. It uses `console` instead of stderr, because the application may have replaced the console.
 * @internal
 */
export const consoleLog: Log = {
  ...silentLog,
  warn: (fields, message) => console.warn(lineOf(fields, message)),
  error: (fields, message) => console.error(lineOf(fields, message)),
};

const instance = systemRandom.bytes(16);

/**
 * Returns the identity that this process presents in all of its sessions.
 * @throws TrunklineError OPTION_INVALID
 * @internal
 */
export function processIdentity(name: string = `node-${process.pid}`): Identity {
  return { instance, name: text('name', name) };
}

/**
 * Creates a session context with the system clock, timers and random source. If `onFault` is given, internal errors are
 * passed to it instead of crashing the process.
 * @throws TrunklineError OPTION_INVALID
 * @internal
 */
export function nodeContext(
  options: Lenient<Pick<ConnectOptions, 'name' | 'limits'>> = {},
  onFault?: FaultListener,
): SessionContext {
  const timers = createNodeTimers({ onFault });
  return {
    clock: systemClock,
    timers,
    random: systemRandom,
    // A promise saves the `AsyncResource` of `queueMicrotask`, but would turn an uncaught exception into a rejection.
    flusher: new Flusher(onFault ? (run) => void Promise.resolve().then(run) : queueMicrotask, onFault),
    turns: new Turns(systemClock, timers),
    afterInput: (run) => acceptSlices.defer(run),
    identity: processIdentity(options.name),
    limits: sessionLimits(options.limits),
    allocate,
    ...(onFault === undefined ? {} : { onFault }),
  };
}

/**
 * Opens a connection to the first address that responds, or returns `target` if it is already a connection.
 * @throws TrunklineError ADDRESS_INVALID or OPTION_INVALID.
 * @internal
 */
export function openConnection(target: ConnectTarget, options: Lenient<ConnectOptions> = {}): Connection {
  return connectionOf(target, options, {
    log: options.log ?? consoleLog,
    context: () => nodeContext(options),
    transport: () => transportOf(options),
    ...proverOf(options),
  });
}

/**
 * Returns a `prove` callback, with which the client proves in HELLO that it owns its CURVE key. The dispatcher can then
 * map the key to a user. The proof is sent only on connections encrypted with that key.
 * @internal
 */
export function proverOf({
  curve,
  transport,
}: Lenient<Pick<ConnectOptions, 'curve' | 'transport'>>): Pick<ConnectionOptions, 'prove'> {
  const { publicKey, secretKey, serverKey } = curve ?? {};
  const key = curveKeyBytes(publicKey);
  if (transport !== undefined || key === undefined || secretKey === undefined) return {};
  return {
    prove: (address, nonce) => {
      if (!/^(tcp|ipc):/.test(address)) return {};
      const proof = proveKey(secretKey, keyFor(serverKey, address), nonce);
      return proof === undefined ? {} : { key, proof };
    },
  };
}

function transportOf({ transport, curve }: Lenient<ConnectOptions>): Transport & { close(): Promise<void> } {
  if (curve === undefined) return transport ?? openTransport();
  if (transport !== undefined)
    throw TrunklineError.ofCall('OPTION_INVALID', 'the options curve and transport cannot be combined');
  const { serverKey, publicKey, secretKey } = curve;
  if (serverKey === undefined) throw TrunklineError.ofCall('OPTION_INVALID', 'curve.serverKey is required');
  if ((publicKey === undefined) !== (secretKey === undefined)) {
    throw TrunklineError.ofCall('OPTION_INVALID', 'curve.publicKey and curve.secretKey must be set together');
  }
  const pair = publicKey === undefined || secretKey === undefined ? curveKeyPair() : { publicKey, secretKey };
  const given = typeof serverKey === 'function' ? (address: string) => keyFor(serverKey, address) : serverKey;
  return openTransport({ curve: { ...pair, serverKey: given } });
}

/** Without a key for the address, returns an invalid one, so that the connection fails instead of using plaintext. */
function keyFor(serverKey: ConnectCurve['serverKey'] | undefined, address: string): string {
  try {
    return (typeof serverKey === 'function' ? serverKey(address) : serverKey) ?? '';
  } catch {
    return '';
  }
}

/** @internal */
export { withTlsReasons } from './transports/tls-errors.js';
