import type { TestContext } from 'node:test';
import { Dispatcher } from '@trunkline/dispatcher';
import { silentLog } from '@trunkline/proto/internal';
import { nodeContext } from '@trunkline/proto/internal/connect';
import { curveKeyPair, ZmqTransport } from '@trunkline/proto/internal/node';
import { quiet } from './in-process-daemon.js';
import { configure, noHandlers } from './memory-dispatcher.js';

export const server = curveKeyPair();
export const known = curveKeyPair();
export const other = curveKeyPair();

/**
 * Starts a CURVE-encrypted dispatcher that allows one client key. The returned `options` builds the connection options
 * for any client key.
 */
export async function startEncryptedDispatcher(t: TestContext, address = 'tcp://127.0.0.1:0', allowed = known) {
  const transport = new ZmqTransport({ curve: { ...server, allowedKeys: [allowed.publicKey] } });
  const dispatcher = new Dispatcher({
    context: nodeContext(),
    transport,
    configuration: configure([{ code: 100 }], { listen: [address], drain: '1ms' }),
    handlers: noHandlers,
    log: silentLog,
  });
  await dispatcher.start();
  t.after(async () => {
    await dispatcher.stop();
    await transport.close();
  });
  const options = (curve?: { publicKey: string; secretKey: string }, serverKey = server.publicKey) => ({
    ...quiet,
    transport: new ZmqTransport(curve === undefined ? {} : { curve: { ...curve, serverKey }, refusedMs: 100 }),
  });
  return { transport, address: dispatcher.addresses[0]!, options };
}
