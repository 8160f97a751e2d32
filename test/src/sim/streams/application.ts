import type { TrunklineError } from '@trunkline/proto';
import type { Client, Message, SubscribeOptions, Subscription } from '@trunkline/subscriber/core';
import { checkedId } from './bodies.js';
import { FILTERS, type Kind, NO_FILTER, type Reader, type Terms, type View } from './model.js';
import { CODES, type Stage } from './stage.js';

type Overflow = NonNullable<SubscribeOptions['overflow']>;

/** Longer than any run, so that a call that hangs is reported as such. */
const CALL_TIMEOUT = 600_000;

export const plainTerms = (kind: Kind, stream: string): Terms => ({
  kind,
  stream,
  filter: NO_FILTER,
  delivery: 'broadcast',
  start: 'kept',
  removals: false,
});

export function drawTerms({ dice }: Stage, kind: Kind, stream: string): Terms {
  return {
    kind,
    stream,
    filter: dice.chance(0.5) ? dice.pick(FILTERS) : NO_FILTER,
    delivery: dice.chance(0.75) ? 'broadcast' : dice.pick(['latest', 'latest', 'group'] as const),
    start: dice.chance(kind === 'table' ? 0.1 : 0.4) ? 'live' : 'kept',
    removals: kind === 'table' && dice.chance(0.5),
  };
}

export const isSuccess = (code: string, exit: unknown) => code === 'COMPLETED' || (code === 'EXITED' && exit === 0);

/** An application that uses the subscriber SDK, and reports to the model what it receives. */
export class Application {
  readonly subscriptions = new Map<View, Subscription>();
  /** Time that the handler takes for each message, in milliseconds. */
  delay = 0;
  /** Time before which the handler finishes no message. */
  stalledUntil = 0;
  /** Whether the application subscribes to a table again after a gap or an error. */
  recovers = true;
  private hasLeft = false;

  constructor(
    private readonly stage: Stage,
    readonly reader: Reader,
    readonly client: Client,
  ) {}

  subscribe(terms: Terms, overflow?: Overflow): View {
    const { model, dice } = this.stage;
    const view = model.open(this.reader, terms);
    const { kind, stream, filter, delivery, start, removals } = terms;
    this.trace(view, `subscribes to ${stream}: ${[filter.text, delivery, start, overflow, removals].join(', ')}`);
    const options = {
      params: { stream },
      start,
      ...(removals && { removals }),
      ...(filter.text !== '' && { filter: filter.text }),
      ...(delivery === 'latest' && { return: delivery, rate: 5 }),
      ...(delivery === 'group' && { return: delivery, group: 'workers' }),
      ...(overflow !== undefined && { overflow }),
    };
    const subscription = this.client.subscribe(CODES[kind], options, (message) => {
      this.receive(view, message);
      return this.work();
    });
    this.subscriptions.set(view, subscription);
    const recover = () => {
      if (kind !== 'table') return;
      this.stage.later(dice.between(1, 900), () => {
        if (!this.recovers || this.hasLeft) return;
        this.unsubscribe(view);
        this.subscribe(terms, overflow);
      });
    };
    // Some views stay after a gap, which must be enough if only the role has changed.
    const staysAfterGap = dice.chance(0.3);
    subscription.on('error', () => {});
    subscription.on('accepted', (event) => this.trace(view, `accepted at ${event.sequence}, ${event.resumed}`));
    subscription.on('snapshot', ({ count }) => this.trace(view, `snapshot of ${count}`));
    subscription.on('state', (state) => {
      this.trace(view, state);
      model.status(view, state);
    });
    subscription.on('gap', ({ count, first, last, reason }) => {
      this.trace(view, `gap of ${count}, ${first} to ${last}: ${reason}`);
      // A skip loses nothing of a state, so the view must stay right without subscribing again.
      if (reason === 'skipped' && delivery !== 'group' && (kind === 'table' || delivery === 'latest')) return;
      if (!view.hasGap && !staysAfterGap) recover();
      model.gap(view, reason);
    });
    subscription.on('end', ({ code, message, exit, retryable }) => {
      if (!this.subscriptions.delete(view)) return;
      this.trace(view, `ends with ${code}: ${message}`);
      if (!view.hasGap || staysAfterGap) recover();
      if (isSuccess(code, exit)) model.completed(view);
      else model.failed(view, code, retryable);
    });
    return view;
  }

  /** @param onTimeout Replaces the report of a timeout to the model. */
  request(stream: string, timeoutMs = CALL_TIMEOUT, onTimeout?: () => void): void {
    const { model } = this.stage;
    const view = model.open(this.reader, { ...plainTerms('answer', stream), delivery: 'request' });
    this.trace(view, `requests ${stream}`);
    this.client.request(CODES.answer, { params: { stream }, timeoutMs }).then(
      (message) => {
        this.receive(view, message);
        model.completed(view);
      },
      ({ code, message, exit, retryable }: TrunklineError) => {
        if (this.hasLeft) return;
        this.trace(view, `rejects with ${code}: ${message}`);
        if (code === 'TIMEOUT' && onTimeout !== undefined) {
          model.close(view);
          onTimeout();
        } else if (isSuccess(code, exit)) model.completed(view);
        else model.failed(view, code, retryable);
      },
    );
  }

  unsubscribe(view: View): void {
    const subscription = this.subscriptions.get(view);
    if (!this.subscriptions.delete(view)) return;
    this.trace(view, 'unsubscribes');
    this.stage.model.close(view);
    void subscription!.close();
  }

  /** Stops reporting to the model, before the client is closed or its process is killed. */
  leave(): void {
    const { model } = this.stage;
    this.hasLeft = true;
    this.subscriptions.clear();
    for (const view of model.views) if (view.reader === this.reader) model.close(view);
  }

  private receive(view: View, message: Message): void {
    const { key, removed, snapshot, sequence, attrs } = message;
    const id = checkedId(message) ?? attrs.id;
    this.trace(view, `${removed ? 'tombstone' : 'message'} ${key} ${id} at ${sequence}${snapshot ? ' kept' : ''}`);
    if (removed) this.stage.model.tombstone(view, key, id === undefined ? undefined : Number(id));
    else this.stage.model.message(view, Number(id));
  }

  private work(): Promise<void> | undefined {
    const time = Math.max(this.delay, this.stalledUntil - this.stage.now());
    return time === 0 ? undefined : new Promise((resolve) => this.stage.later(time, resolve));
  }

  private trace({ name }: View, what: string): void {
    this.stage.trace(`${name} ${what}`);
  }
}
