import { TrunklineError } from '@trunkline/proto';
import type { ServiceDefinition } from './service.js';

const maxCode = 0xffff_ffff;

/**
 * Immutable map from service codes to service definitions. A reload builds a new table. `find` takes O(log n) time,
 * however the ranges overlap.
 */
export class ForwardingTable {
  readonly services: readonly ServiceDefinition[];
  /**
   * First code of each segment of the code space, ascending. `owners[k]` serves the segment that starts at `starts[k]`.
   */
  readonly #starts: Float64Array;
  readonly #owners: readonly (ServiceDefinition | undefined)[];

  /**
   * Builds the table. Each code is served by the narrowest range that contains it. Among equally narrow ranges the
   * first wins, although configuration validation rejects such overlaps.
   * @throws TrunklineError CONFIG_INVALID if a range is empty or outside 1 to 4294967295.
   */
  constructor(services: readonly ServiceDefinition[]) {
    for (const { from, to } of services) {
      if (!Number.isInteger(from) || !Number.isInteger(to) || from < 1 || to > maxCode || from > to) {
        throw new TrunklineError('CONFIG_INVALID', `${from}-${to} is not a valid range of service codes`);
      }
    }
    this.services = [...services];
    [this.#starts, this.#owners] = buildSegments(this.services);
  }

  /** Returns the service definition for a code, if any. */
  find(code: number): ServiceDefinition | undefined {
    return Number.isInteger(code) ? this.#owners[this.#piece(code)] : undefined;
  }

  /** Whether any code in the range belongs to a service. */
  hasWithin(from: number, to: number): boolean {
    if (this.find(from) !== undefined) return true;
    for (let piece = this.#piece(from) + 1; (this.#starts[piece] ?? to + 1) <= to; piece++) {
      if (this.#owners[piece] !== undefined) return true;
    }
    return false;
  }

  /** Returns the segments of the code space that belong to a service, in ascending order. */
  pieces(): { readonly from: number; readonly to: number; readonly service: ServiceDefinition }[] {
    const starts = this.#starts;
    return this.#owners.flatMap((service, piece) => {
      if (service === undefined) return [];
      return [{ from: starts[piece]!, to: (starts[piece + 1] ?? maxCode + 1) - 1, service }];
    });
  }

  /** Returns the index of the segment that contains a code, or -1 if the code precedes the first segment. */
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

/** Splits the code space at every range boundary, and assigns each segment to the narrowest service that covers it. */
function buildSegments(services: readonly ServiceDefinition[]): [Float64Array, (ServiceDefinition | undefined)[]] {
  const borders = new Set<number>();
  for (const { from, to } of services) borders.add(from).add(to + 1);
  const starts = Float64Array.from(borders).sort();
  const pieceAt = new Map<number, number>();
  for (const [piece, start] of starts.entries()) pieceAt.set(start, piece);
  const owners = new Array<ServiceDefinition | undefined>(starts.length).fill(undefined);
  // Union-find: next[k] leads to the first unassigned segment at or after k, so each segment is visited about once.
  const next = Int32Array.from({ length: starts.length + 1 }, (_, piece) => piece);
  const free = (piece: number): number => {
    let root = piece;
    while (next[root] !== root) root = next[root] as number;
    for (let walk = piece; next[walk] !== root;) {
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
