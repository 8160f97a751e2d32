import { type CodeRange, within } from '../../routing/code-ranges.js';
import type { ForwardingTable } from '../../routing/forwarding-table.js';

/** Length of a dispatcher ID, in bytes. */
export const ID_BYTES = 8;
/** Maximum number of dispatchers in a relay chain. */
export const MAX_HOPS = 16;
/** Maximum number of routes exchanged with one dispatcher. Loops in routes beyond the limit are not detected. */
export const MAX_ROUTES = 10_000;

/** A range of relayed service codes. `path` concatenates the IDs of the upstream dispatchers, nearest first. */
export interface CodeRoute {
  readonly from: number;
  readonly to: number;
  readonly path: string;
}

/** The ID and routes that an upstream dispatcher announced in ROUTES. */
export interface KnownRoutes {
  readonly dispatcher: string;
  readonly routes: readonly CodeRoute[];
}

/** The codes for which one service is the narrowest entry. */
export type Piece = ReturnType<ForwardingTable['pieces']>[number];

/**
 * Computes the routes of all relayed service codes, grouped by relay.
 * @param self This dispatcher's ID. A path that loops back to this ID is cut off there.
 * @param known Returns the routes announced by a relay, or undefined if none have arrived.
 */
export function findRoutes(
  self: string,
  pieces: readonly Piece[],
  known: (provider: string) => KnownRoutes | undefined,
): Map<string, CodeRoute[]> {
  const found = new Map<string, CodeRoute[]>();
  const byProvider = new Map<string, Piece[]>();
  for (const piece of pieces) {
    if (piece.service.providers === 'dynamic') continue;
    for (const provider of piece.service.providers) {
      const list = byProvider.get(provider);
      if (list === undefined) byProvider.set(provider, [piece]);
      else list.push(piece);
    }
  }
  for (const [provider, own] of byProvider) {
    const next = known(provider);
    if (next !== undefined) found.set(provider, routesThrough(self, own, next));
  }
  return found;
}

/** @param own The code ranges that this dispatcher gets from the relay, in ascending order. */
function routesThrough(self: string, own: readonly CodeRange[], { dispatcher, routes }: KnownRoutes): CodeRoute[] {
  const found: CodeRoute[] = own.map(({ from, to }) => ({ from, to, path: dispatcher }));
  if (dispatcher === self) return found;
  // Remove duplicate routes. If dispatchers form a loop, the same route is announced repeatedly.
  const seen = new Set<string>();
  for (const { from, to, path } of routes) {
    const whole = endAt(self, dispatcher + path);
    for (const part of within(own, { from, to })) {
      if (found.length >= MAX_ROUTES) return found;
      const route = { from: part.from, to: part.to, path: whole };
      const key = `${route.from}-${route.to} ${whole}`;
      if (seen.has(key)) continue;
      seen.add(key);
      found.push(route);
    }
  }
  return found;
}

/** Truncates a path at this dispatcher's ID, so that paths in a loop do not grow forever. */
function endAt(self: string, path: string): string {
  for (let at = 0; at < path.length; at += ID_BYTES) {
    if (path.startsWith(self, at)) return path.slice(0, at + ID_BYTES);
  }
  return path.slice(0, (MAX_HOPS + 1) * ID_BYTES);
}

/** Whether a route is unusable because it leads back to this dispatcher or exceeds the hop limit. */
export function isLoop(self: string, { path }: CodeRoute): boolean {
  return path.endsWith(self) || path.length > MAX_HOPS * ID_BYTES;
}
