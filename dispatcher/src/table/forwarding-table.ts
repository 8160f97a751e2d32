import { TrunklineError } from '@trunkline/proto';
import type { ServiceDefinition } from './service.js';

const maxCode = 0xffff_ffff;

/**
 * Maps service codes to service definitions. A table never changes: a reload builds a new one, and the old one is used
 * until it is ready. `find` takes O(log n), whatever the ranges look like.
 * @internal
 */
export class ForwardingTable {
  readonly services: readonly ServiceDefinition[];
  /** Starts of the pieces of the code space, ascending. `owners[k]` serves the codes from `starts[k]` on. */
  readonly #starts: Float64Array;
  readonly #owners: readonly (ServiceDefinition | undefined)[];

  /**
   * The narrowest range with a code serves it. Of equally narrow ranges the first one does, but the configuration is
   * refused before if it has such an overlap.
   * @throws TrunklineError CONFIG_INVALID for a range that is empty or outside 1..4294967295
   */
  constructor(services: readonly ServiceDefinition[]) {
    for (const { from, to } of services) {
      if (!Number.isInteger(from) || !Number.isInteger(to) || from < 1 || to > maxCode || from > to) {
        throw new TrunklineError('CONFIG_INVALID', `${from}-${to} is no range of service codes`);
      }
    }
    this.services = [...services];
    [this.#starts, this.#owners] = paint(this.services);
  }

  /** The definition that serves a code, if any. */
  find(code: number): ServiceDefinition | undefined {
    return Number.isInteger(code) ? this.#owners[this.#piece(code)] : undefined;
  }

  /** Whether any code of a range is served. */
  hasWithin(from: number, to: number): boolean {
    if (this.find(from) !== undefined) return true;
    for (let piece = this.#piece(from) + 1; (this.#starts[piece] ?? to + 1) <= to; piece++) {
      if (this.#owners[piece] !== undefined) return true;
    }
    return false;
  }

  /** Every part of the code space that has a service, in the order of the codes. */
  pieces(): { readonly from: number; readonly to: number; readonly service: ServiceDefinition }[] {
    const starts = this.#starts;
    return this.#owners.flatMap((service, piece) => {
      if (service === undefined) return [];
      return [{ from: starts[piece]!, to: (starts[piece + 1] ?? maxCode + 1) - 1, service }];
    });
  }

  /** Index of the piece that a code is in; -1 before the first one. */
  #piece(code: number): number {
    const starts = this.#starts;
    let low = 0;
    let high = starts.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((starts[middle] as number) <= code) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }
}

/** Cuts the code space at every border and lets the services claim the pieces, the narrowest first. */
function paint(services: readonly ServiceDefinition[]): [Float64Array, (ServiceDefinition | undefined)[]] {
  const borders = new Set<number>();
  for (const { from, to } of services) borders.add(from).add(to + 1);
  const starts = Float64Array.from(borders).sort();
  const pieceAt = new Map<number, number>();
  for (const [piece, start] of starts.entries()) pieceAt.set(start, piece);
  const owners = new Array<ServiceDefinition | undefined>(starts.length).fill(undefined);
  // next[k] leads to the first unclaimed piece from k on, so that each piece is visited about once
  const next = Int32Array.from({ length: starts.length + 1 }, (_, piece) => piece);
  const free = (piece: number): number => {
    let root = piece;
    while (next[root] !== root) root = next[root] as number;
    for (let walk = piece; next[walk] !== root; ) {
      const after = next[walk] as number;
      next[walk] = root;
      walk = after;
    }
    return root;
  };
  const narrowestFirst = [...services].sort((a, b) => a.to - a.from - (b.to - b.from));
  for (const service of narrowestFirst) {
    const end = pieceAt.get(service.to + 1) as number;
    for (let piece = free(pieceAt.get(service.from) as number); piece < end; piece = free(piece)) {
      owners[piece] = service;
      next[piece] = piece + 1;
    }
  }
  return [starts, owners];
}
