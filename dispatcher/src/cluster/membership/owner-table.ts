import type { Lease } from '../ports.js';

/** A node that joins takes its share in so many steps at most (`Lease.share`). */
export const WHOLE_SHARE = 8;

/** What decides about owners: leases that differ in nothing of this are the same member. */
export type Candidate = Pick<Lease, 'node' | 'incarnation' | 'share' | 'codes'>;

/** Whether it is the same member, which owns the same. */
export function isSameMember(one: Candidate | undefined, other: Candidate | undefined): boolean {
  if (one === undefined || other === undefined) return one === other;
  const { incarnation, share, codes } = one;
  return incarnation === other.incarnation && share === other.share && codes.join() === other.codes.join();
}

/** FNV-1a of a text. Equal texts have equal numbers on every machine. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < text.length; index++) hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  return hash >>> 0;
}

/** Spreads what differs in a few bits over all 32 (the end of MurmurHash3). */
function mix(hash: number): number {
  let mixed = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return (mixed ^ (mixed >>> 16)) >>> 0;
}

/**
 * Who owns which request, by the leases of one moment. It is computed from them alone, so all nodes that see the same leases
 * agree, and a node that comes or leaves moves its own share only (rendezvous hashing).
 */
export class OwnerTable {
  private readonly members: readonly { readonly candidate: Candidate; readonly hash: number }[];
  /** The last result of `serving`, as many requests mostly have one code. */
  private lastCode = -1;
  private lastServing: OwnerTable['members'] = [];
  /** The last request and its owner: it is asked for several times in a row. */
  private lastParams: string | undefined = undefined;
  private lastOwner: Candidate | undefined = undefined;

  constructor(candidates: Iterable<Candidate>) {
    this.members = [...candidates]
      .filter(({ share }) => share > 0)
      .map((candidate) => ({ candidate, hash: hashOf(candidate.node) }));
  }

  /**
   * The owner of a request: one of the nodes with providers for the code. If none has one it is any node, so that requests wait
   * together. Undefined without nodes.
   */
  ownerOf(code: number, params: string): Candidate | undefined {
    if (code !== this.lastCode || params !== this.lastParams) {
      this.lastOwner = this.choose(code, params);
      this.lastParams = params;
    }
    return this.lastOwner;
  }

  private choose(code: number, params: string): Candidate | undefined {
    const serving = this.serving(code);
    if (serving.length <= 1) return serving[0]?.candidate;
    const request = mix(hashOf(params) ^ code);
    let owner: Candidate | undefined;
    let max = -1;
    for (const { candidate, hash } of serving) {
      const score = mix(request ^ hash);
      // the part of a share that a node has not taken yet goes to others, as long as there are any
      const isTaken = mix(score) % WHOLE_SHARE < candidate.share;
      const rank = isTaken ? score + 2 ** 32 : score;
      if (rank <= max) continue;
      max = rank;
      owner = candidate;
    }
    return owner;
  }

  private serving(code: number): OwnerTable['members'] {
    if (code !== this.lastCode) {
      const found = this.members.filter(({ candidate }) => spans(candidate.codes, code));
      this.lastServing = found.length > 0 ? found : this.members;
      this.lastCode = code;
    }
    return this.lastServing;
  }
}

/** Whether one of the ranges, pairs in ascending order, has the code. */
export function spans(ranges: readonly number[], code: number): boolean {
  let low = 0;
  let high = ranges.length >>> 1;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (ranges[2 * middle + 1]! < code) low = middle + 1;
    else high = middle;
  }
  return 2 * low < ranges.length && ranges[2 * low]! <= code;
}
