import { Flag, type Header, type Lenient, singleMessage, type TrunklineError, Type } from '@trunkline/proto/internal';
import { Backlog } from './backlogs.js';
import { type Deferred, deferred } from './deferred.js';
import type { ProviderSession } from './provider-session.js';
import type { ProviderSubscription } from './provider-subscription.js';
import { type RefusalEvents, Refusals } from './refusals.js';
import type { RespondOptions } from './subscription.js';

/**
 * How much `respond` may buffer for one stream and for the whole session, as multiples of the dispatcher's receive
 * window. Later responses get little, so that they do not lag far behind. The two totals are separate.
 * @commonLimit Initial responses that a provider buffers | {count INITIAL.own} receive windows per stream, and
 * {count INITIAL.total} in all | `respond` returns `false`.
 * @commonLimit Later responses that a provider buffers | {share LATER.own} receive window per stream, and
 * {count LATER.total} in all | `respond` returns `false`.
 */
const INITIAL = { own: 8, total: 64 };
const LATER = { own: 1 / 4, total: 8 };

/**
 * Handles backpressure for one subscription: buffers its responses, keeps its other messages in order behind them, and
 * turns a response that is neither sent nor retried into a gap. Created when the subscription first lacks credit.
 */
export class Sender implements RefusalEvents {
  backlog: Backlog | undefined = undefined;
  readonly refusals: Refusals;
  /** Whether a response has been lost since the end of the keys was last marked. */
  hasDropped = false;
  private allowance: 'initial' | 'later' | 'none';
  /** Bytes that have passed through backlogs with initial responses. */
  private initialBytes = 0;
  private draining: Deferred | undefined = undefined;

  constructor(
    private readonly peer: ProviderSession,
    private readonly subscription: ProviderSubscription,
  ) {
    this.refusals = new Refusals(peer.timers, this);
    this.allowance = subscription.isLoading && !subscription.registration.waitsForCredit ? 'initial' : 'later';
  }

  get isDraining(): boolean {
    return this.draining !== undefined;
  }

  /** Whether `respond` can write to the session, provided that there is credit. */
  get isClear(): boolean {
    return this.backlog === undefined && !this.refusals.isPending;
  }

  /**
   * Sends, buffers or refuses a response of the handler.
   * @param isFirst The first response is never refused, so that a gap before it can only be the source's.
   */
  respond(flags: number, body: unknown, options: Lenient<RespondOptions>, isFirst: boolean): boolean {
    const { peer, refusals } = this;
    const retried = refusals.isPending ? refusals.responding(body, options) : undefined;
    const hasCredit = this.backlog === undefined && peer.hasCredit();
    if (!hasCredit && !isFirst && !this.hasRoom()) {
      if (this.allowance === 'initial') this.allowance = 'later';
      refusals.refused(body, options, retried);
      return false;
    }
    this.reportLoss((flags & Flag.FINAL) !== 0);
    if (hasCredit) return peer.write(Type.RESPONSE, this.subscription, flags, body, options);
    this.push(peer.encodeResponse(this.subscription, flags, body, options));
    return true;
  }

  private hasRoom(): boolean {
    const { backlog, allowance, subscription } = this;
    const { backlogs, session } = this.peer;
    const fits = (bytes: number, windows: number) => bytes < windows * session.peerWindow;
    const own = backlog?.bytes ?? 0;
    if (allowance === 'initial' || backlog?.isInitial) {
      // The changes that follow a large state wait behind it. Refusing them would start the load over.
      const more = subscription.isLoading ? 0 : LATER.own;
      // Only a table marks the end of its initial responses, and a backlog that never empties lowers the throughput.
      const used = subscription.isTable ? own : this.initialBytes;
      return fits(used, INITIAL.own + more) && fits(backlogs.initialBytes, INITIAL.total + more);
    }
    // A response that arrives while the handler's loop waits comes from other code, which may not retry.
    if (allowance === 'none' && !this.isDraining) return false;
    return fits(own, LATER.own) && fits(backlogs.bytes - backlogs.initialBytes, LATER.total);
  }

  private push(message: Uint8Array): void {
    const { line, generation } = this.subscription;
    this.backlog ??= new Backlog(line, generation, () => {
      this.backlog = undefined;
    });
    if (this.allowance === 'initial') this.peer.backlogs.markInitial(this.backlog);
    if (this.backlog.isInitial) this.initialBytes += message.length;
    this.peer.buffer(this.backlog, message);
  }

  /** Sends a message that needs no credit, after the buffered responses. */
  send(header: Header, bytes?: Uint8Array): void {
    const message = singleMessage(header, bytes);
    if (this.backlog === undefined) this.peer.session.sendEncoded(message);
    else this.push(message);
  }

  /** @param isLastChance Whether a refused response that has not been retried yet counts as lost too. */
  reportLoss(isLastChance: boolean): void {
    if (!this.refusals.takeLoss(isLastChance)) return;
    this.hasDropped = true;
    const { subscription } = this;
    subscription.sendGap();
    if (subscription.registration.hasWarned) return;
    subscription.registration.hasWarned = true;
    this.peer.log.warn(
      { service: subscription.code },
      `service ${subscription.code} has lost responses, because respond() returned false and was not retried: await drained() and retry`,
    );
  }

  /** Called when the handler reports a gap, after which it may send all of its keys again. */
  gapReported(): void {
    if (this.refusals.takeLoss(true)) this.hasDropped = true;
    if (this.hasDropped || this.subscription.registration.waitsForCredit) return;
    this.allowance = 'initial';
    this.initialBytes = 0;
  }

  /** Called when the handler's initial responses are complete. */
  loaded(): void {
    this.allowance = 'later';
  }

  calmed(): void {
    this.reportLoss(true);
    if (this.allowance === 'none') this.allowance = 'later';
  }

  /** Like `drained`, for a handler that has its own retry loop, and so needs no buffer for now. */
  handlerWaits(): Promise<void> {
    const { subscription, refusals } = this;
    if (refusals.isPending) {
      if (subscription.isLoading) subscription.registration.waitsForCredit = true;
      this.allowance = 'none';
      refusals.drained();
    }
    return this.drained();
  }

  /** Resolves when the buffered responses have been sent and there is credit for another. */
  drained(): Promise<void> {
    if (this.backlog === undefined && this.peer.hasCredit()) return Promise.resolve();
    this.draining ??= deferred();
    this.peer.waiting.add(this);
    return this.draining.promise;
  }

  /** Resolves the pending `drained` calls. */
  wake(): void {
    const { draining } = this;
    this.draining = undefined;
    if (this.refusals.isPending) this.refusals.drained();
    draining?.resolve();
  }

  close(reason: TrunklineError): void {
    this.refusals.stop();
    this.peer.waiting.delete(this);
    this.draining?.reject(reason);
  }
}
