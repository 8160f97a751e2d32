import type { ReturnHandler } from '@trunkline/dispatcher';
import { Client, type SubscribeOptions } from '@trunkline/subscriber/core';
import { noHandlers } from '../../support/memory-dispatcher.js';
import type { MemoryLink } from '../../support/memory-link.js';
import { FRONT, MemorySystem } from '../../support/memory-system.js';

type Meta = { key: string; removed?: boolean; final?: boolean };

/** Starts a service with the return handler `custom`, a provider and a first subscriber. */
export async function withHandler(handler: ReturnHandler, service: object = {}, options: SubscribeOptions = {}) {
  const system = await MemorySystem.start(
    [{ code: 1, name: 'plant', returnHandlers: ['broadcast', 'custom'], ...service }],
    { modules: { returnHandlers: { custom: { path: './x.mjs' } } } },
    { ...noHandlers, return: new Map([['custom', handler]]) },
  );
  const errors: Record<string, unknown>[] = [];
  system.server.dispatcher.core.log.error = (fields) => void errors.push({ ...fields });
  let upstream: { respond(body: unknown, meta: Meta): unknown; end(): unknown };
  const provide = () => {
    const provider = system.provider();
    provider.provide(1, (subscription) => {
      upstream = subscription;
    });
    return provider;
  };
  const subscribe = async () => {
    const connection = system.dial();
    const seen: string[] = [];
    const subscription = new Client(connection).subscribe(1, { return: 'custom', ...options }, (message) => {
      seen.push(message.key + (message.removed ? '-' : (message.json() as { value: number }).value));
    });
    subscription.on('gap', ({ reason }) => seen.push(`gap ${reason}`));
    subscription.on('error', ({ code }) => seen.push(code));
    await system.settle();
    const link = connection.session!.link as MemoryLink;
    const reconnect = async () => {
      link.cut();
      await system.settle();
      system.server.network.restore(FRONT);
    };
    return { seen, subscription, link, reconnect };
  };
  /** Sends one batch, in which `a1` is a value of the key `a`, `a-` its tombstone, and `a1!` a final response. */
  const send = (batch: string, padding = '') => {
    for (const word of batch.split(' ')) {
      const removed = word.endsWith('-');
      const body = removed ? undefined : { value: Number.parseFloat(word.slice(1)), padding };
      upstream.respond(body, { key: word[0]!, removed, final: word.endsWith('!') });
    }
    return system.settle();
  };
  const end = () => {
    upstream.end();
    return system.settle();
  };
  const provider = provide();
  await system.settle();
  return { system, errors, provider, provide, subscribe, send, end, ...(await subscribe()) };
}
