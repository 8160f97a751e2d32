import { type Lenient, paramsKey, TrunklineError } from '@trunkline/proto/internal';
import type { LiveClient } from '../live-client.js';
import type { Message } from '../message.js';
import type { SubscribeOptions } from '../options.js';
import { type GapEvent, isSuccess, Subscription } from '../subscriptions/subscription.js';
import { HISTORY_LOST } from '../subscriptions/subscription-entry.js';
import type { ClientSource } from './client-source.js';
import { Store } from './store.js';
import type { EventsState, HookState } from './types.js';

export interface EventListeners {
  message(message: Message): unknown;
  gap(gap: GapEvent): unknown;
}

/** One subscription's view of the hook. */
interface Outlet {
  /** Returns undefined once the hook has moved on, which is a moment before React ends the subscription. */
  listeners(): EventListeners | undefined;
  show(state: Partial<HookState>): void;
}

/** One user's progress in one stream, which outlasts subscriptions and connections. */
export class EventReader {
  /**
   * Where the next subscription starts. A completed stream is not read again, because that would repeat its events. An
   * interrupted answer cannot be continued, so it starts over after a gap.
   */
  private position: { readonly after: number; readonly epoch: Uint8Array } | 'start' | 'completed' | 'interrupted' =
    'start';
  private gaps = 0;
  private hasEvents = false;
  /** The result of the latest call of the handler. */
  private handled: unknown = undefined;

  constructor(
    private readonly code: number,
    private readonly options: Lenient<SubscribeOptions>,
  ) {}

  rewindIfCompleted(): void {
    if (this.position === 'completed') this.position = 'start';
  }

  /** Creates a store that reads the stream while React listens. Without a source, it never changes. */
  store(source: ClientSource | undefined, listeners: Outlet['listeners']): Store<EventsState> {
    return new Store(this.idle(), (publish) => {
      if (source === undefined) return () => this.idle();
      const [client, release] = source.take();
      const stop = new AbortController();
      const { signal } = stop;
      let state = this.idle();
      const show = (change: Partial<HookState>) => {
        state = { ...state, ...change, gaps: this.gaps };
        if (change.status === 'live') source.login.expectNamedUser();
        if (!signal.aborted) publish(state);
      };
      // A call of the handler may still be running for the previous subscription.
      Promise.allSettled([this.handled])
        .then(() => {
          if (this.position === 'completed') return show(this.idle());
          if (client instanceof TrunklineError) throw client;
          if (!signal.aborted) this.subscribe(client, signal, { listeners, show });
        })
        .catch((error: TrunklineError) => show({ status: 'ended', reason: error.message, error }));
      return () => {
        stop.abort();
        release();
        return this.idle();
      };
    });
  }

  private idle(): EventsState {
    const { position, gaps } = this;
    if (typeof position === 'object' || position === 'interrupted')
      return { status: 'stale', reason: 'waiting to resume', error: undefined, gaps };
    return { status: position === 'start' ? 'loading' : 'ended', reason: '', error: undefined, gaps };
  }

  private subscribe(client: LiveClient, signal: AbortSignal, outlet: Outlet): void {
    // Report why the client has closed, such as a rejected token.
    if (client.state === 'closed' && client.connection.closedBy !== undefined) throw client.connection.closedBy;
    const start = typeof this.position === 'object' ? this.position : (this.options.start ?? 'kept');
    const subscription = client.subscribe(this.code, { ...this.options, return: 'broadcast', start, signal });
    this.deliver(subscription, outlet);
    const unlistenEnd = subscription.on('end', (end) => {
      if (isSuccess(end) && outlet.listeners() !== undefined) this.position = 'completed';
      // A client that has lost only its connection or its permission can still continue the run.
      const hasLeft = signal.aborted || client.state === 'closed' || end.code === 'FORBIDDEN';
      if (!isSuccess(end) && !hasLeft && Subscription.isAnswer(subscription))
        this.position = this.hasEvents ? 'interrupted' : 'start';
      const error = isSuccess(end)
        ? undefined
        : new TrunklineError(end.code, end.message, { retryable: end.retryable });
      outlet.show({ status: 'ended', reason: end.message, error });
    });
    subscription.on('status', ({ state, reason }) => {
      if (state === 'ended') return;
      outlet.show({ status: state === 'live' ? 'live' : 'stale', reason });
      if (state !== 'disconnected' || start !== 'live' || typeof this.position !== 'object') return;
      // After a reconnect, a subscription that began with `live` would skip what it has missed.
      unlistenEnd();
      void subscription.close();
      this.subscribe(client, signal, outlet);
    });
  }

  private deliver(subscription: Subscription, { listeners, show }: Outlet): void {
    let { epoch } = subscription;
    const advance = (after: number) => {
      const { position } = this;
      // After a failover, the new node may be behind the previous one.
      if (typeof position === 'object' && position.after > after && paramsKey(position.epoch) === paramsKey(epoch))
        return;
      if (listeners() !== undefined) this.position = { after, epoch };
    };
    const report = (gap: GapEvent) => {
      const current = listeners();
      if (current === undefined) return;
      this.gaps++;
      show({});
      return current.gap(gap);
    };
    subscription.on('gap', report);
    subscription.on('accepted', (accepted) => {
      epoch = accepted.epoch;
      if (this.position !== 'interrupted' || listeners() === undefined) return;
      this.position = 'start';
      return report(HISTORY_LOST);
    });
    subscription.on('snapshot', ({ sequence }) => advance(sequence));
    subscription.on('message', (message) => {
      advance(message.sequence);
      this.hasEvents = true;
      this.handled = listeners()?.message(message);
      return this.handled;
    });
  }
}
