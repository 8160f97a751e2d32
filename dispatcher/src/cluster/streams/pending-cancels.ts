import { type Session, Timer, type TimerOwner, Type } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { Provider } from '../../providers/provider.js';

/** A provider without the feature `sync` cannot say that it has read CANCEL. It has so much time for that, ms. */
const BLIND_WAIT = 50;
/** It is looked so often who has answered, ms. */
const LOOK = 5;

interface Awaited {
  readonly provider: Provider;
  readonly session: Session;
  readonly cancels: number;
  readonly until: number;
}

/**
 * Waits until providers have read the CANCELs that they were sent (PROTOCOL.md M-133). They read those of one node and the
 * REQUESTs of the next one from two connections, in any order.
 */
export class PendingCancels implements TimerOwner {
  private awaited: Awaited[] = [];
  private onRead: () => void = () => {};
  private readonly timer = new Timer(this);

  /** @param limit one provider holds up the others for so long at most, ms */
  constructor(
    private readonly core: Core,
    private readonly limit: number,
  ) {}

  /** Takes the place of a wait that is not over. */
  wait(providers: Iterable<Provider>, onRead: () => void): void {
    this.onRead = onRead;
    this.awaited = [];
    for (const provider of providers) {
      const { session, cancels, cancelsRead } = provider;
      if (session === undefined || cancelsRead >= cancels) continue;
      const answers = session.peerFeatures.includes('sync');
      if (answers) session.send({ type: Type.SYNC, sequence: cancels });
      this.awaited.push({ provider, session, cancels, until: this.core.now() + (answers ? this.limit : BLIND_WAIT) });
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
    else this.core.context.timers.start(this.timer, LOOK);
  }

  stop(): void {
    this.core.context.timers.stop(this.timer);
  }
}
