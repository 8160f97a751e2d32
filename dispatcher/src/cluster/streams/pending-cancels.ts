import { NO_LINE, type Session, Timer, type TimerOwner, Type } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { Provider } from '../../providers/provider.js';

/** Time to wait for a provider that cannot confirm CANCEL because it lacks the `sync` feature, in ms. */
const UNCONFIRMED_WAIT_MS = 50;
/** Interval for polling the providers' confirmations, in ms. */
const POLL_MS = 5;

interface Awaited {
  readonly provider: Provider;
  readonly session: Session;
  readonly cancels: number;
  readonly until: number;
}

/**
 * Waits until providers have processed this node's CANCEL messages (PROTOCOL.md M-133). Otherwise the next owner's
 * REQUEST, which uses another connection, could overtake the CANCEL.
 */
export class PendingCancels implements TimerOwner {
  private awaited: Awaited[] = [];
  private onRead: () => void = () => {};
  private readonly timer = new Timer(this);

  /** @param limit Maximum time to wait for a provider's confirmation, in ms. */
  constructor(
    private readonly core: Core,
    private readonly limit: number,
  ) {}

  /** Calls `onRead` once the providers have confirmed or timed out. Replaces any wait in progress. */
  wait(providers: Iterable<Provider>, onRead: () => void): void {
    this.onRead = onRead;
    this.awaited = [];
    for (const provider of providers) {
      const { session, cancels, cancelsRead } = provider;
      if (session === undefined || cancelsRead >= cancels) continue;
      const answers = session.peerHas('sync');
      if (answers) session.send({ type: Type.SYNC, line: NO_LINE, sequence: cancels });
      this.awaited.push({
        provider,
        session,
        cancels,
        until: this.core.now() + (answers ? this.limit : UNCONFIRMED_WAIT_MS),
      });
    }
    this.onTimer();
  }

  onTimer(): void {
    const now = this.core.now();
    this.awaited = this.awaited.filter(
      ({ provider, session, cancels, until }) =>
        provider.cancelsRead < cancels && session.state === 'open' && !session.busy && now < until,
    );
    this.stop();
    if (this.awaited.length === 0) this.onRead();
    else this.core.context.timers.start(this.timer, POLL_MS);
  }

  stop(): void {
    this.core.context.timers.stop(this.timer);
  }
}
