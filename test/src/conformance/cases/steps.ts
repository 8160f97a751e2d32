import { HEADER_BYTES, payload, singleMessage, Type } from 'trunkline/proto/internal';
import type { Subscription as Upstream } from 'trunkline/publisher';
import type { Rewrite } from '../proxy.js';
import { type Scene, type Seen, WINDOW } from '../scene.js';

/** Distinct bodies for messages of 4 KiB, which fill the receive window exactly `windows` times. */
export function filling(windows: number): string[] {
  return Array.from({ length: (windows * WINDOW) / 4096 }, (_, index) => `${index}`.padEnd(4096 - HEADER_BYTES, '.'));
}

/** A body and meta with every kind of field. */
export const rich = {
  body: 'Grüße 😀\n',
  key: 'clé',
  tag: 'trade',
  attrs: { venue: 'Zürich', size: -7, volume: 2 ** 40, price: 101.5, open: false },
};

export const textOf = (seen: Seen) => (typeof seen === 'string' ? seen : seen.text());

/** Subscribes with the SDK, and waits until the dispatcher has accepted the request. */
export async function subscribed(scene: Scene, code: number, fields: object = {}) {
  const call = scene.driver.send('subscribe', { code, ...fields });
  const upstream = await scene.upstream(code);
  const accepted = await scene.proxy.received(Type.ACCEPTED, (message) => message.code === code);
  return { call, upstream, accepted };
}

/** Changes fields of every ACCEPTED for the SDK. */
export function withAccepted(fields: (accepted: payload.Accepted) => Partial<payload.Accepted>): Rewrite {
  return ({ type, code, line, generation, sequence, body }) => {
    if (type !== Type.ACCEPTED) return true;
    const accepted = payload.accepted.decode(body);
    const changed = payload.accepted.encode({ ...accepted, ...fields(accepted) });
    return singleMessage({ type, code, line, generation, sequence }, changed);
  };
}

/** Sends responses from the TypeScript provider as its credit allows. */
export async function respond({ waits }: Scene, upstream: Upstream, ...bodies: string[]): Promise<void> {
  for (const body of bodies) await waits.until('credit for the provider', () => upstream.respond(body));
}

/** Waits until the dispatcher has processed everything that the TypeScript provider has sent. */
export async function processed({ client }: Scene): Promise<void> {
  await client.queues.list();
}
