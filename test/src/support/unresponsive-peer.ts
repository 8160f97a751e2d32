import { encodeParams, payload, singleMessage, Type } from '@trunkline/proto/internal';
import { Dealer } from 'zeromq';

/**
 * Opens a ZeroMQ socket that starts a session, subscribes to a code, and then never reads or sends again. The socket
 * uses `routingId` if given.
 */
export async function unresponsivePeer(address: string, code: number, routingId?: string): Promise<Dealer> {
  const dealer = new Dealer({ linger: 0, ...(routingId === undefined ? {} : { routingId }) });
  dealer.connect(address);
  const hello = payload.hello.encode({
    nonce: crypto.getRandomValues(new Uint8Array(8)),
    instance: crypto.getRandomValues(new Uint8Array(16)),
    name: 'ghost',
    heartbeatMs: 60_000,
    maxMessage: 1 << 20,
    credit: 10_000,
    token: '',
  });
  await dealer.send(singleMessage({ type: Type.HELLO }, hello));
  await dealer.receive();
  const request = payload.request.encode({ request: 1, params: encodeParams(undefined) });
  await dealer.send(singleMessage({ type: Type.REQUEST, code }, request));
  return dealer;
}
