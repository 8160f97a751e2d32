import { Flag, OFFSET, readU32, TrunklineError } from '@trunkline/proto/internal';
import type { LaneMember, ReturnHandler, ReturnOptions } from '../handlers.js';
import { HeldMessages, type Recipients } from './held-messages.js';
import { ADAPTED, type HostedDelivery, type HostLane, LIFECYCLE } from './host.js';
import { type LaneMessage, LazyMessage } from './lane-message.js';
import { LaneOutput } from './lane-output.js';

/**
 * The subscribers of one stream that have the same filter and delivery options. No method throws, because a timer may
 * call it: an invalid call is logged, and the subscribers get a gap.
 */
export interface MessageLane {
  /** The current subscribers. Empty before the first has joined, and after the lane has closed. */
  readonly members: readonly LaneMember[];
  /** Returns the time of a monotonic clock, in milliseconds. */
  now(): number;
  /** Sends the current message or a held one, by default to all members. */
  send(message: LaneMessage, to?: readonly LaneMember[]): void;
  /** Like `send`, but after `delayMs` at the latest, which is limited to 24.8 days. Requires the setting `hold`. */
  hold(message: LaneMessage, delayMs: number, to?: readonly LaneMember[]): void;
}

export interface ReturnHandlerSettings extends Pick<ReturnHandler, 'check' | 'snapshots'> {
  /**
   * Enables `lane.hold`. With `latest`, sending or holding a message discards the held one with the same key, unless
   * that is due. With `all`, every held message is delivered, in order per key.
   */
  readonly hold?: 'latest' | 'all';
}

type OnMessage = (message: LaneMessage) => unknown;

/**
 * Creates a return handler that works with messages instead of buffers.
 * @param open Called for each lane, and again after its provider has started over. Returns the function that receives
 * each live response except a final one. A message that the function neither sends nor holds is skipped.
 * @throws TrunklineError OPTION_INVALID
 */
export function returnHandler(
  open: (lane: MessageLane, options: ReturnOptions) => (message: LaneMessage) => unknown,
  settings: ReturnHandlerSettings = {},
): ReturnHandler {
  const { hold, ...rest } = settings;
  if (typeof open !== 'function') throw invalid('the first argument of returnHandler must be a function');
  if (hold !== undefined && hold !== 'latest' && hold !== 'all')
    throw invalid(`hold must be "latest" or "all", not ${String(hold)}`);
  const handler: ReturnHandler = {
    ...rest,
    open: (lane, { group, rate }) => new Adapter(lane as HostLane, settings, (view) => open(view, { group, rate })),
  };
  return Object.assign(handler, { [ADAPTED]: true });
}

const invalid = (message: string) => new TrunklineError('OPTION_INVALID', message);

class Adapter implements HostedDelivery {
  readonly replaces: boolean;
  /** Only for a handler that holds messages, because subscribers must then track each sequence number. */
  readonly firstDelayed?: () => number;
  readonly [LIFECYCLE] = this;
  private readonly output: LaneOutput;
  private readonly held: HeldMessages | undefined = undefined;
  /** Undefined from a restart until the next message. */
  private onMessage: OnMessage | undefined = undefined;
  /** The message that the handler is being called with. */
  private current: LazyMessage | undefined = undefined;

  constructor(
    private readonly lane: HostLane,
    private readonly settings: ReturnHandlerSettings,
    private readonly open: (lane: MessageLane) => OnMessage,
  ) {
    this.output = new LaneOutput(lane);
    this.replaces = settings.hold === 'latest';
    if (settings.hold !== undefined) {
      const held = new HeldMessages(lane, this.replaces, (message, to) => this.emit(message, to));
      this.held = held;
      this.firstDelayed = () => held.first;
    }
    this.onMessage = this.start();
  }

  private start(): OnMessage {
    const { lane } = this;
    const onMessage = this.open({
      // A copy, because sorting the lane's own list would corrupt it.
      get members() {
        return lane.members.slice();
      },
      now: () => lane.now(),
      send: (message, to) => this.send(message as LazyMessage, to),
      hold: (message, delayMs, to) => this.hold(message as LazyMessage, delayMs, to),
    });
    if (typeof onMessage === 'function') return onMessage;
    this.watch(onMessage);
    throw invalid('the function passed to returnHandler must return a function, and cannot be async');
  }

  deliver(buffer: Uint8Array, start: number, end: number): void {
    for (let at = start; at < end;) {
      const next = at + readU32(buffer, at);
      const message = new LazyMessage(buffer, at, next);
      this.current = message;
      if ((buffer[at + OFFSET.flags]! & Flag.FINAL) === 0) this.handle(message);
      else this.sendFinal(message);
      at = next;
    }
    this.current = undefined;
    this.output.flush();
  }

  private handle(message: LazyMessage): void {
    try {
      this.onMessage ??= this.start();
      const { onMessage } = this;
      const result = onMessage(message);
      if (result !== undefined) this.watch(result);
    } catch (error) {
      this.fail(error);
    }
  }

  private watch(result: unknown): void {
    if (result instanceof Promise) result.catch((error) => this.fail(error));
  }

  private sendFinal(message: LazyMessage): void {
    this.flush();
    if (this.settings.snapshots !== false) this.emit(message, undefined);
    else this.emit(message, [this.lane.members.reduce((best, next) => (next.load < best.load ? next : best))]);
  }

  private send(message: LazyMessage, to: Recipients): void {
    if (!this.accepts(message, to)) return;
    this.held?.makeWayFor(message);
    this.emit(message, to);
  }

  private hold(message: LazyMessage, delayMs: number, to: Recipients): void {
    if (this.held === undefined)
      this.fail(invalid("lane.hold requires { hold: 'latest' } or { hold: 'all' } as returnHandler's second argument"));
    else if (!Number.isFinite(delayMs))
      this.fail(
        invalid(
          `the delay of lane.hold must be a finite number of milliseconds, not ${typeof delayMs === 'number' ? delayMs : `of type ${typeof delayMs}`}`,
        ),
      );
    else if (this.accepts(message, to)) this.held.hold(message, Math.max(0, delayMs), to);
  }

  /** Checks the arguments of `send` and `hold`. */
  private accepts(message: LazyMessage, to: Recipients): boolean {
    const { held, lane, current } = this;
    if (held?.isSettled(message)) return false;
    if ((current === undefined || message !== current) && !held?.has(message)) {
      // Subscribers may have moved their resume position past such a message. A closed lane has nothing to lose.
      if (lane.members.length > 0)
        this.fail(
          invalid('the message is neither current nor held: call lane.hold before the handler returns or awaits'),
        );
      return false;
    }
    if (to === undefined || (Array.isArray(to) && to.every(lane.has, lane))) return true;
    this.fail(invalid('the recipients must be an array of current entries of lane.members'));
    return false;
  }

  private emit(message: LazyMessage, to: Recipients): void {
    this.output.add(message, to);
    if (this.current === undefined) this.output.flush();
  }

  private fail(error: unknown): void {
    this.lane.logFailure(error);
    this.output.lose();
    if (this.current === undefined) this.output.flush();
  }

  flush(): void {
    this.held?.releaseDownTo(0);
  }

  restart(): void {
    this.flush();
    this.onMessage = undefined;
  }

  close(): void {
    this.held?.close();
  }
}
