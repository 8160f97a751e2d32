import { payload, Timer, type TimerOwner, Type } from '@trunkline/proto/internal';
import type { ParkedRequest, Peer, Refusal } from '../../peers/peer.js';
import type { Gate } from './gate.js';

/** Time after which a client is told why its request waits, in ms. */
const NOTICE_AFTER = 800;

export interface Waiter {
  readonly peer: Peer;
  readonly code: number;
  readonly request: number;
  /** The params that identify the requested stream. */
  readonly params: string;
  /** When the request arrived. */
  readonly since: number;
  /** How long after that it is refused, in ms. Without a limit, it waits until it is cancelled. */
  readonly maxWait: number | undefined;
  retry(): void;
  refuse(refusal: Refusal): void;
}

/** A request that waits at a gate. It counts toward the limits of its session and user. */
export class Parked implements ParkedRequest, TimerOwner {
  private readonly timer = new Timer(this);

  constructor(
    readonly gate: Gate,
    readonly waiter: Waiter,
  ) {
    const { peer, request } = waiter;
    gate.parked.add(this);
    peer.parked ??= new Map();
    peer.parked.set(request, this);
    peer.recount();
    peer.core.context.timers.start(this.timer, Math.max(0, Math.min(NOTICE_AFTER, this.timeLeft)));
    gate.reviewSoon();
  }

  get peer(): Peer {
    return this.waiter.peer;
  }

  get code(): number {
    return this.waiter.code;
  }

  private get timeLeft(): number {
    const { since, maxWait = Number.POSITIVE_INFINITY, peer } = this.waiter;
    return since + maxWait - peer.core.now();
  }

  onTimer(): void {
    const { peer, code, request, maxWait } = this.waiter;
    const { timeLeft, gate } = this;
    if (timeLeft <= 0) {
      const message = `the request has not started within ${maxWait} ms, and will not run: ${gate.obstacle.message}`;
      this.refuse({ code: 'NOT_PROVIDED', message, retryable: true });
      return;
    }
    if (peer.session.peerHas('notice'))
      peer.session.send(
        { type: Type.NOTICE, code },
        payload.notice.encode({ ranges: [request, request], ...gate.obstacle }),
      );
    if (maxWait !== undefined) peer.core.context.timers.start(this.timer, Math.ceil(timeLeft));
  }

  cancel(): void {
    const { peer, request } = this.waiter;
    this.gate.parked.delete(this);
    peer.parked!.delete(request);
    peer.recount();
    peer.core.context.timers.stop(this.timer);
    if (this.gate.parked.size === 0) this.gate.reviewSoon();
  }

  retry(): void {
    if (this.peer.session.state === 'open') this.waiter.retry();
  }

  refuse(refusal: Refusal): void {
    this.cancel();
    this.waiter.refuse(refusal);
  }
}
