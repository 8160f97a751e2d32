import { ForwardingTable } from '../../table/forwarding-table.js';
import type { ServiceDefinition } from '../../table/service.js';

/** Length of a dispatcher's id, bytes. */
export const ID_BYTES = 8;
/** Codes may come through at most so many dispatchers, one behind the other. */
export const MAX_HOPS = 16;
/** A dispatcher tells and keeps at most so many routes of another one. Loops are not found in what is above it. */
export const MAX_ROUTES = 10_000;

/** Codes that come through other dispatchers: their ids, the nearest first, one character a byte. */
export interface CodeRoute {
  readonly from: number;
  readonly to: number;
  readonly path: string;
}

/** What another dispatcher said of itself. */
export interface KnownRoutes {
  readonly dispatcher: string;
  readonly routes: readonly CodeRoute[];
}

/**
 * The codes that come from other dispatchers, each with all that they come through.
 * @param self id of this dispatcher: a path that leads back to it ends there
 * @param known what the dispatcher says that the table names so; undefined: nothing yet
 */
export function findRoutes(
  self: string,
  services: readonly ServiceDefinition[],
  known: (provider: string) => KnownRoutes | undefined,
): Map<string, CodeRoute[]> {
  const found = new Map<string, CodeRoute[]>();
  const pieces = new ForwardingTable(services).pieces();
  const byProvider = new Map<string, (typeof pieces)[number][]>();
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

/** @param own codes that come from there, in their order */
function routesThrough(
  self: string,
  own: readonly { readonly from: number; readonly to: number }[],
  { dispatcher, routes }: KnownRoutes,
): CodeRoute[] {
  const found: CodeRoute[] = own.map(({ from, to }) => ({ from, to, path: dispatcher }));
  if (dispatcher === self) return found;
  // in a loop the same way comes back from all sides
  const seen = new Set<string>();
  for (const { from, to, path } of routes) {
    const whole = endAt(self, dispatcher + path);
    for (let index = firstFrom(own, from); index < own.length && own[index]!.from <= to; index++) {
      if (found.length >= MAX_ROUTES) return found;
      const route = { from: Math.max(from, own[index]!.from), to: Math.min(to, own[index]!.to), path: whole };
      const key = `${route.from}-${route.to} ${whole}`;
      if (seen.has(key)) continue;
      seen.add(key);
      found.push(route);
    }
  }
  return found;
}

/** Index of the first range that does not end before the code. */
function firstFrom(ranges: readonly { readonly to: number }[], code: number): number {
  let low = 0;
  let high = ranges.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (ranges[middle]!.to < code) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** A path that comes back to this dispatcher goes round for ever, so what is behind is left out. */
function endAt(self: string, path: string): string {
  for (let at = 0; at < path.length; at += ID_BYTES) {
    if (path.startsWith(self, at)) return path.slice(0, at + ID_BYTES);
  }
  return path.slice(0, (MAX_HOPS + 1) * ID_BYTES);
}

/** Whether codes that come this way cannot be served: the way leads back here, or is too long. */
export function isLoop(self: string, { path }: CodeRoute): boolean {
  return path.endsWith(self) || path.length > MAX_HOPS * ID_BYTES;
}
