// Decides whether a response adds a key to a page's table. If it is deleted before it is sent, its tombstone is not
// sent either, because tombstones for keys that the page never had could otherwise fill a slow link.
import { OFFSET, payload, readU32, readU53 } from '@trunkline/proto/internal';
import type { History, Replaced } from '../retained/history.js';
import { isTombstone } from '../retained/tombstones.js';
import type { StreamMember } from './member.js';
import { passes } from './visible-keys.js';

/** A subscription of a paced session whose requests all mirror the stream in a table. */
interface Mirror {
  /** The retained responses when it joined. Those after a reload may lack keys that it has. */
  readonly history: History | undefined;
  /** Another cluster node may have sent it the responses up to this sequence number. */
  readonly ahead: number;
}

const mirrors = new WeakMap<StreamMember, Mirror>();

/** Call this after a request has been added to a subscription. */
export function noteMirror(member: StreamMember, { removals, start }: payload.KeyedRequest): void {
  if (member.peer.paced === undefined) return;
  const ahead = start.from === payload.StartFrom.KEPT ? 0 : start.sequence;
  // A return handler may skip a tombstone, after which the subscriber has a key that the stream does not.
  if (!removals || member.lane.delaysResponses) mirrors.delete(member);
  else if (member.requestCount === 1) mirrors.set(member, { history: member.lane.stream.history, ahead });
  else if (ahead > 0) mirrors.delete(member);
}

/** The batch that a table's stream is delivering, with the retained responses that it has replaced. */
export class TableBatch {
  private bySequence: Map<number, Uint8Array | undefined> | undefined = undefined;

  constructor(
    private readonly buffer: Uint8Array,
    private readonly start: number,
    private readonly replaced: Replaced,
  ) {}

  /** Whether the subscriber certainly lacks the key of a response of this batch, once it has all earlier ones. */
  addsKey(member: StreamMember, sequence: number): boolean {
    const { stream, options } = member.lane;
    const { history } = stream;
    const mirror = mirrors.get(member);
    if (mirror === undefined || mirror.history !== history || history!.isIncomplete) return false;
    if (sequence <= mirror.ahead || stream.answerLog !== undefined) return false;
    this.bySequence ??= this.index();
    const previous = this.bySequence.get(sequence);
    if (previous === undefined) return this.bySequence.has(sequence);
    return isTombstone(previous) || !passes(options.filter, previous);
  }

  private index(): Map<number, Uint8Array | undefined> {
    const { buffer } = this;
    const bySequence = new Map<number, Uint8Array | undefined>();
    let at = this.start;
    for (const previous of this.replaced) {
      bySequence.set(readU53(buffer, at + OFFSET.sequence), previous);
      at += readU32(buffer, at);
    }
    return bySequence;
  }
}
