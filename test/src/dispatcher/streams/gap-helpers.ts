import assert from 'node:assert/strict';
import type { ReturnHandler } from '@trunkline/dispatcher';
import type { Subscription as Source } from '@trunkline/publisher/core';
import type { Client, GapEvent, Subscription } from '@trunkline/subscriber/core';
import { noHandlers, ordinal } from '../../support/memory-dispatcher.js';
import type { MemoryLink } from '../../support/memory-link.js';
import { FRONT, MemorySystem } from '../../support/memory-system.js';

export const CODE = 1001;
/** Time within which every subscriber has received its position, in ms. */
export const POSITION_WAIT_MS = 2000;

/** Starts a live service with a manually driven provider and one subscriber that keeps the stream open. */
export async function serve(options: object = {}, handlers: Record<string, ReturnHandler> = {}) {
  const services = [{ code: CODE, returnHandlers: ['broadcast', 'latest', 'group'], ...options }];
  const names = Object.fromEntries(Object.keys(handlers).map((name) => [name, { path: `${name}.mjs` }]));
  const more = { modules: { returnHandlers: names } };
  const system = await MemorySystem.start(services, more, { ...noHandlers, return: new Map(Object.entries(handlers)) });
  let source: Source | undefined;
  system.provider().provide(CODE, (subscription) => {
    source = subscription;
  });
  system.client().subscribe(CODE, {}, () => {});
  await system.advance(POSITION_WAIT_MS);
  return { system, source: source! };
}

/** Records a subscription's messages (key and text) and gaps as strings. */
export function recordEvents(subscription: Subscription): string[] {
  const lines: string[] = [];
  subscription.on('message', (message) => lines.push(`${message.key}${message.text()}`));
  subscription.on('gap', ({ count, first, last }: GapEvent) =>
    lines.push(`gap ${count} of ${ordinal(first)}-${ordinal(last)}`),
  );
  return lines;
}

/** Breaks the client's connection, runs `happen`, and waits for the client to reconnect. */
export async function whileDisconnected(
  system: MemorySystem,
  client: Client,
  happen: () => void | Promise<void>,
): Promise<void> {
  (client.connection.session!.link as MemoryLink).cut();
  await system.settle();
  assert.equal(client.state, 'disconnected');
  await happen();
  await system.settle();
  system.server.network.restore(FRONT);
  await system.advance(POSITION_WAIT_MS);
  assert.equal(client.state, 'connected');
}
