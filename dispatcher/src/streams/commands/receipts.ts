// Proves that a resent command has not started (PROTOCOL.md §43.2). Only the dispatcher that held the command's first
// session can start it, and there a started command is running, has a kept outcome, or counts as forgotten.
import { Fifo, keyOf, paramsKey } from '@trunkline/proto/internal';
import { reportedUser } from '../../access/user-name.js';
import type { Core } from '../../core/core.js';
import type { Peer } from '../../peers/peer.js';
import { OUTCOME_LIFETIME } from './kept-outcomes.js';

/**
 * @limit Lost sessions whose unstarted commands can be resent | {count}, for {ms OUTCOME_LIFETIME} | `OUTCOME_UNKNOWN`
 */
const MAX_LOST = 100_000;
/**
 * @limit Repeated keys of a session that are tracked for resends | The last {count} | After a lost connection, an
 * unstarted command can get `OUTCOME_UNKNOWN`.
 */
const MAX_SHARED = 64;

const scopes = new WeakMap<Peer['principal'], string>();

/** Identifies the user to whom a session's keys belong. */
export function scopeOf({ principal }: Peer): string {
  const scope = scopes.get(principal);
  if (scope !== undefined) return scope;
  return scopes.set(principal, JSON.stringify(reportedUser(principal))).get(principal)!;
}

/** What the dispatcher knows about the commands that were first sent in one session. */
export class Receipt {
  /** The highest request ID that may have started although nothing is found under its key. */
  private forgotten = 0;
  /** Further such request IDs, oldest first. */
  private shared: number[] | undefined = undefined;
  /** The ID of the newest session that has carried one of the commands. */
  private carrier = 0;
  private scope: string | undefined = undefined;

  /** Notes the arrival of a command. Returns false if the client has since moved on to another session. */
  arrived(peer: Peer, scope: string): boolean {
    if (peer.id < this.carrier) return false;
    this.carrier = peer.id;
    this.scope ??= scope;
    // The keys of the earlier user are no longer found.
    if (scope !== this.scope) this.forget(Number.POSITIVE_INFINITY);
    return true;
  }

  forget(request: number): void {
    this.forgotten = Math.max(this.forgotten, request);
  }

  /** Notes that a request has the outcome of another attempt, whose eviction only that attempt's receipt learns. */
  share(request: number): void {
    if (!this.accountsFor(request)) return;
    this.shared ??= [];
    if (this.shared.push(request) > MAX_SHARED) this.forget(this.shared.shift()!);
  }

  /** Whether the command would be found under its key if it had started. */
  accountsFor(request: number): boolean {
    return request > this.forgotten && this.shared?.includes(request) !== true;
  }
}

/** The receipts of open and recently lost sessions, by nonce. */
export class Receipts {
  private readonly byNonce = new Map<string, Receipt>();
  private readonly lost = new Fifo<{ readonly nonce: string; readonly until: number }>();

  constructor(private readonly core: Core) {}

  find(nonce: Uint8Array): Receipt | undefined {
    return this.byNonce.get(keyOf(nonce, 0, nonce.length));
  }

  opened({ session }: Peer): void {
    this.expire();
    if (!session.peerHas('commands') || this.find(session.nonce) !== undefined) return;
    this.byNonce.set(paramsKey(session.nonce), new Receipt());
    session.firstUnreadCommand = 1;
  }

  /** @param mayResend Whether the client may return with a command, which need not have arrived in this session. */
  closed({ session }: Peer, mayResend: boolean): void {
    if (!session.peerHas('commands')) return;
    const nonce = paramsKey(session.nonce);
    if (mayResend) this.lost.push({ nonce, until: this.core.roughNow() + OUTCOME_LIFETIME });
    else this.byNonce.delete(nonce);
    this.expire();
  }

  private expire(): void {
    const { lost, core } = this;
    while (lost.size > MAX_LOST || (lost.size > 0 && lost.peek()!.until <= core.roughNow()))
      this.byNonce.delete(lost.shift()!.nonce);
  }
}
