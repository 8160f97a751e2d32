import { format } from 'node:util';
import { text } from './checks.js';
import { type ConnectOptions, type ConnectTarget, connectionOf, sessionLimits } from './connect-options.js';
import { TrunklineError } from './errors.js';
import type { FaultListener } from './fault.js';
import { allocate, createNodeTimers, systemClock, systemRandom } from './node.js';
import { type Log, silentLog, type Transport } from './ports.js';
import type { Connection, ConnectionOptions } from './sessions/connection.js';
import { Flusher } from './sessions/flusher.js';
import type { Identity, SessionContext } from './sessions/session-types.js';
import { Turns } from './sessions/turns.js';
import { curveKeyBytes, proveKey } from './transports/keys.js';
import { openTransport } from './transports/open.js';
import { curveKeyPair } from './transports/zmq/transport.js';
import { printableLines, printableMessage } from './wire/text.js';

export type { ConnectCurve, ConnectOptions, ConnectTarget } from './connect-options.js';
export { sessionLimits } from './connect-options.js';
export { LogOutput } from './log-output.js';
export { collectGarbageEarly } from './transports/collect-young.js';

const lineOf = (fields: object, message: string) =>
  printableLines(format('trunkline: %s', printableMessage(message), fields));

/**
 * The log of a client or provider that is given none: what nobody listens to must not vanish. The console belongs to the
 * program, which may have replaced it.
 */
export const consoleLog: Log = {
  ...silentLog,
  warn: (fields, message) => console.warn(lineOf(fields, message)),
  error: (fields, message) => console.error(lineOf(fields, message)),
};

const instance = systemRandom.bytes(16);

/** Who this process is, for every session it has. @throws TrunklineError OPTION_INVALID */
export function processIdentity(name: string = `node-${process.pid}`): Identity {
  return { instance, name: text('name', name) };
}

/**
 * The real clock, timers and random numbers, and limits. With `onFault` no fault of the core ends the process.
 * @throws TrunklineError OPTION_INVALID
 */
export function nodeContext(
  options: Pick<ConnectOptions, 'name' | 'limits'> = {},
  onFault?: FaultListener,
): SessionContext {
  const timers = createNodeTimers({ onFault });
  return {
    clock: systemClock,
    timers,
    random: systemRandom,
    flusher: new Flusher(queueMicrotask, onFault),
    turns: new Turns(systemClock, timers),
    afterInput: (run) => setImmediate(run),
    identity: processIdentity(options.name),
    limits: sessionLimits(options.limits),
    allocate,
    ...(onFault === undefined ? {} : { onFault }),
  };
}

/** A connection to the first address that answers, or the given one. @throws TrunklineError ADDRESS_INVALID, OPTION_INVALID */
export function openConnection(target: ConnectTarget, options: ConnectOptions = {}): Connection {
  return connectionOf(target, options, {
    log: options.log ?? consoleLog,
    context: () => nodeContext(options),
    transport: () => transportOf(options),
    ...proverOf(options),
  });
}

/** Whoever has a pair of its own shows it where the connection is encrypted with it: the dispatcher may know the key by name. */
export function proverOf({
  curve,
  transport,
}: Pick<ConnectOptions, 'curve' | 'transport'>): Pick<ConnectionOptions, 'prove'> {
  const { publicKey, secretKey, serverKey } = curve ?? {};
  const key = curveKeyBytes(publicKey);
  if (transport !== undefined || key === undefined || secretKey === undefined) return {};
  return {
    prove: (address, nonce) => {
      if (!/^(tcp|ipc):/.test(address)) return {};
      const proof = proveKey(
        secretKey,
        (typeof serverKey === 'function' ? serverKey(address) : serverKey) ?? '',
        nonce,
      );
      return proof === undefined ? {} : { key, proof };
    },
  };
}

function transportOf({ transport, curve }: ConnectOptions): Transport & { close(): Promise<void> } {
  if (curve === undefined) return transport ?? openTransport();
  if (transport !== undefined) throw new TrunklineError('OPTION_INVALID', 'curve goes with ZeroMQ, not with transport');
  const { serverKey, publicKey, secretKey } = curve;
  if ((publicKey === undefined) !== (secretKey === undefined)) {
    throw new TrunklineError('OPTION_INVALID', 'curve.publicKey and curve.secretKey go together');
  }
  const pair = publicKey === undefined || secretKey === undefined ? curveKeyPair() : { publicKey, secretKey };
  // a function that knows no key must not mean plain text
  const keyFor = typeof serverKey === 'function' ? (address: string) => serverKey(address) ?? '' : serverKey;
  return openTransport({ curve: { ...pair, serverKey: keyFor } });
}
