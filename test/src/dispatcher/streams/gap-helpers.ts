import assert from 'node:assert/strict';
import type { ReturnHandler } from '@trunkline/dispatcher';
import type { Subscription as Source } from '@trunkline/publisher/core';
import type { Client, GapEvent, Subscription } from '@trunkline/subscriber/core';
import { noHandlers } from '../../support/memory-dispatcher.js';
import type { MemoryLink } from '../../support/memory-link.js';
import { FRONT, MemorySystem } from '../../support/memory-system.js';

export const CODE = 1001;
/** Long enough for every subscriber to know where it stands. */
export const TOLD = 2000;

/** A live service whose provider answers by hand, and a subscriber that keeps the stream. */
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
  await system.advance(TOLD);
  return { system, source: source! };
}

/** What a subscription gets: keys and texts of messages, and where a GAP was. */
export function note(subscription: Subscription): string[] {
  const lines: string[] = [];
  subscription.on('message', (message) => lines.push(`${message.key}${message.text()}`));
  subscription.on('gap', ({ count, first, last }: GapEvent) => lines.push(`gap ${count} of ${first}-${last}`));
  return lines;
}

/** Breaks the client's connection, has something happen meanwhile, and mends it. */
export async function whileAway(
  system: MemorySystem,
  client: Client,
  happen: () => void | Promise<void>,
): Promise<void> {
  (client.connection.session!.link as MemoryLink).cut();
  await system.settle();
  assert.equal(client.state, 'disconnected');
  await happen();
  await system.settle();
  system.made.network.restore(FRONT);
  await system.advance(TOLD);
  assert.equal(client.state, 'connected');
}
