import {
  MAX_DELAY,
  type SessionContext,
  Timer,
  type TimerOwner,
  TrunklineError,
  TurnoverSet,
} from '@trunkline/proto/internal';
import type { Principal } from './access.js';
import type { Revocation } from './audit.js';

/** Number of JWTs that are verified concurrently after the signing keys have changed. */
const CONCURRENT_CHECKS = 32;

/** A session, AMQP connection or HTTP live view: anything that goes on using a principal after its login. */
export interface PrincipalHolder {
  /** Called when the permissions have changed. The holder must end whatever the new principal does not allow. */
  permissionsChanged(before: Principal): void;
  /** Called when a reload has given the credentials another name, which makes them a different user. */
  userChanged?(): void;
  /** Called once when the credentials have expired or were withdrawn. The holder must close. */
  accessRevoked(revocation: Revocation): void;
  /** Replaces `accessRevoked` when an operator disconnects the user. Returns whether a connection was closed. */
  kick?(reason: string): boolean;
  /** Counts the AMQP consumers that would end if the holder had this principal, or none. */
  countAmqpLosses?(next: Principal | undefined): number;
}

/** The clock and timers that token expiry needs. */
export interface ExpiryClock {
  readonly context: Pick<SessionContext, 'clock' | 'timers'>;
  /** Returns the time in milliseconds since the Unix epoch. */
  date(): number;
}

/** The current principal of one holder. Reloads, renewals, key withdrawals and expiry all go through this object. */
export class LivePrincipal implements TimerOwner {
  private timer: Timer | undefined = undefined;
  /** Expiry time on the monotonic clock, in milliseconds. */
  private end = 0;

  constructor(
    private readonly all: TurnoverSet<LivePrincipal>,
    private readonly time: ExpiryClock,
    private principal: Principal,
    private readonly holder: PrincipalHolder,
  ) {
    all.add(this);
    this.watchExpiry();
  }

  get current(): Principal {
    return this.principal;
  }

  /**
   * Switches to newly verified credentials, whose permissions and expiry time apply at once. Returns false, and changes
   * nothing, if the credentials belong to a different client.
   */
  renew(principal: Principal): boolean {
    if (principal.name !== this.principal.name || principal.by !== this.principal.by) return false;
    this.update(principal);
    return true;
  }

  /** Applies the result of checking the credentials again. */
  update(principal: Principal): void {
    if (!this.all.has(this)) return;
    const before = this.principal;
    this.principal = principal;
    if (principal.expires !== before.expires) this.watchExpiry();
    if (principal.name !== before.name) this.holder.userChanged?.();
    if (!principal.role.equals(before.role)) this.holder.permissionsChanged(before);
  }

  countAmqpLosses(recheck: (principal: Principal) => Principal | undefined): number {
    return this.holder.countAmqpLosses?.(recheck(this.principal)) ?? 0;
  }

  revoke(reason: string): void {
    this.close({ reason });
  }

  private close(revocation: Revocation): void {
    if (!this.all.has(this)) return;
    this.release();
    this.holder.accessRevoked(revocation);
  }

  /** Closes the holder for an operator. Returns whether a connection was closed. */
  kick(): boolean {
    const reason = 'an operator disconnected the user';
    if (!this.all.has(this)) return false;
    if (this.holder.kick !== undefined) return this.holder.kick(reason);
    this.revoke(reason);
    return true;
  }

  /** Stops all updates. The holder calls this method when it closes. */
  release(): void {
    this.all.delete(this);
    if (this.timer !== undefined) this.time.context.timers.stop(this.timer);
  }

  private watchExpiry(): void {
    const { expires } = this.principal;
    const { clock, timers } = this.time.context;
    if (this.timer !== undefined) timers.stop(this.timer);
    if (expires === undefined) return;
    this.end = clock.now() + expires - this.time.date();
    this.wait();
  }

  private wait(): void {
    const { clock, timers } = this.time.context;
    this.timer ??= new Timer(this);
    timers.start(this.timer, Math.min(MAX_DELAY, Math.max(0, this.end - clock.now())));
  }

  onTimer(): void {
    if (this.time.context.clock.now() < this.end) this.wait();
    else this.close({ reason: 'the token has expired', isExpiry: true });
  }
}

/** The principals of all open sessions, AMQP connections and HTTP live views. */
export class LivePrincipals {
  private readonly all = new TurnoverSet<LivePrincipal>();
  /** Counts the calls of `verifyTokens`, so that a newer call ends the work of an older one. */
  private round = 0;

  constructor(private readonly time: ExpiryClock) {}

  /** Keeps a principal current until the holder releases it. Call this method as soon as the login has succeeded. */
  add(principal: Principal, holder: PrincipalHolder): LivePrincipal {
    return new LivePrincipal(this.all, this.time, principal, holder);
  }

  values(): IterableIterator<LivePrincipal> {
    return this.all[Symbol.iterator]();
  }

  /** Verifies every JWT in use again, once per distinct token, and revokes the principals whose token is rejected. */
  async verifyTokens(verify: (token: string) => Promise<Principal | TrunklineError>): Promise<void> {
    const round = ++this.round;
    const users = new Map<string, LivePrincipal[]>();
    for (const live of this.all) {
      const { by, proof } = live.current;
      if (by !== 'signature') continue;
      if (users.get(proof)?.push(live) === undefined) users.set(proof, [live]);
    }
    const pending = users.entries();
    const work = async () => {
      for (const [token, holders] of pending) {
        const found = await verify(token);
        if (round !== this.round) return;
        // A holder that has renewed its token in the meantime is no longer affected by the old token.
        for (const live of holders.filter(({ current }) => current.proof === token)) {
          if (found instanceof TrunklineError) live.revoke('the token is no longer accepted');
          else live.update(found);
        }
      }
    };
    await Promise.all(Array.from({ length: CONCURRENT_CHECKS }, work));
  }
}
