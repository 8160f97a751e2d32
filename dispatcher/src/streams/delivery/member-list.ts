import type { Peer } from '../../peers/peer.js';
import type { StreamMember } from './member.js';

/** Number of subscribers from which lookups use a map instead of a linear search. */
const INDEX_FROM = 16;

/**
 * A list of subscribers that share a stream and delivery options. Allocated only if there are several subscribers or a
 * return handler reads the list.
 */
export class MemberList {
  readonly items: StreamMember[] = [];
  private index: Map<Peer, StreamMember> | undefined = undefined;

  find(peer: Peer): StreamMember | undefined {
    if (this.index !== undefined) return this.index.get(peer);
    for (const member of this.items) if (member.peer === peer) return member;
    return undefined;
  }

  add(member: StreamMember): void {
    member.index = this.items.length;
    this.items.push(member);
    if (this.index !== undefined) this.index.set(member.peer, member);
    else if (this.items.length >= INDEX_FROM) {
      this.index = new Map(this.items.map((each) => [each.peer, each]));
    }
  }

  remove(member: StreamMember): void {
    const last = this.items.pop()!;
    if (last !== member) {
      last.index = member.index;
      this.items[member.index] = last;
    }
    this.index?.delete(member.peer);
  }
}
