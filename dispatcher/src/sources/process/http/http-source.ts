import { type payload, TrunklineError, writeJson } from '@trunkline/proto/internal';
import type { HttpServiceDefinition, HttpSourceDefinition } from '../../kinds/http.js';
import { declaresTable } from '../../kinds/selection.js';
import { Budget } from '../budget.js';
import { Client } from '../network/client.js';
import type { Outlet } from '../outlet.js';
import type { Standing } from '../permit.js';
import { documentOf } from '../poll/fetcher.js';
import { Poller } from '../poll/poller.js';
import { type Leave, type Source, type SourceSetting, Timeout } from '../source.js';
import { fillText } from '../templates.js';
import { addressOf } from './address.js';
import { EventStream } from './event-stream.js';
import { HttpFetcher } from './http-fetcher.js';

/** Time after the last subscriber has left until an event ID is forgotten, in ms. A stop or handover comes first. */
const FORGET_AFTER = 30_000;
/** Interval at which the IDs of quiet streams are saved again, in ms. */
const SAVE_EVERY = 600_000;

/** Serves the polls and event streams of one API, within one budget. */
export class HttpSource implements Source<HttpServiceDefinition> {
  readonly client: Client<HttpSourceDefinition>;
  readonly poller: Poller<HttpServiceDefinition>;
  private readonly streams = new Map<string, EventStream>();
  /** The streams whose last subscriber has left, each with the timeout that forgets its saved position. */
  private readonly left = new Map<string, Timeout>();
  private readonly refresh: Timeout;
  private readonly retained = { bytes: 0 };
  private ownCount = 0;

  constructor(definition: HttpSourceDefinition, setting: SourceSetting) {
    const { context, permit, savedBudget } = setting;
    const previous = setting.previous instanceof HttpSource ? setting.previous.client : undefined;
    const budget = previous?.budget ?? new Budget(context.clock, definition.budget, permit, savedBudget);
    budget.limit = definition.budget;
    this.client = new Client(definition, { ...setting, budget, previous });
    this.poller = new Poller(new HttpFetcher(this.client), setting);
    this.client.onLoginDue = () => {
      this.poller.retryFailed();
      for (const { feed } of this.streams.values()) feed.retryNow();
    };
    this.refresh = new Timeout(context.timers, () => this.savePositions());
  }

  join(service: HttpServiceDefinition, outlet: Outlet): Leave {
    return service.stream === undefined ? this.poller.join(service, outlet) : this.joinStream(service, outlet);
  }

  renew(definition: HttpSourceDefinition): boolean {
    const { client, poller } = this;
    const { errors } = client;
    if (!client.renew(definition)) return false;
    client.budget.limit = definition.budget;
    if (client.errors !== errors)
      poller.refetch((page) => client.errors.mayOverrule(errors, page.status, documentOf(page)));
    poller.reconfigured();
    return true;
  }

  get standing(): Standing {
    return this.client.budget.standing;
  }

  inherit(handover: payload.SourceHandover): void {
    this.client.budget.inherit(handover);
    if (handover.pauseMs > 0) this.client.queue.onPause();
  }

  close(): void {
    this.poller.close();
    for (const { feed } of this.streams.values()) feed.close();
    for (const timeout of [this.refresh, ...this.left.values()]) timeout.stop();
    this.client.close();
  }

  resetBudget(): void {
    this.client.budget.reset();
    this.client.queue.wake();
    this.poller.reconfigured();
  }

  figures(): Partial<payload.SourceFigures> {
    const { budget } = this.client;
    const connected = [...this.streams.values()].filter(({ feed }) => feed.isConnected);
    return {
      budgetLeft: budget.left,
      budgetUsed: budget.used,
      ...this.poller.figures(),
      connections: this.poller.running + connected.length,
    };
  }

  /**
   * The streams of a service share a connection if they differ only in their topic. An answer or a table needs its own,
   * because it is complete only from the start of a response.
   */
  private joinStream(service: HttpServiceDefinition, outlet: Outlet): Leave {
    const { client, streams, left } = this;
    const { params } = outlet.subscription;
    const topic = fillText(service.topic ?? '', params);
    const target = { service, params };
    const address = addressOf(client.definition, target);
    const isOwn = service.once || declaresTable(service.messages);
    const id = writeJson([service, address, isOwn && this.ownCount++])!;
    const { maxStreams } = client.definition;
    if (!streams.has(id) && streams.size >= maxStreams!) {
      throw new TrunklineError('LIMIT_EXCEEDED', client.statistics.reason(`already reading ${maxStreams} streams`));
    }
    const place = writeJson([service.code, address])!;
    // A later subscriber does not expect the events that nobody has subscribed to.
    const mayRestore = !left.has(place);
    left.get(place)?.stop();
    left.delete(place);
    const stream = streams.getOrInsertComputed(id, () => new EventStream(client, target, this.retained, mayRestore));
    stream.topics.add(topic, outlet);
    if (!this.refresh.active) this.refresh.start(SAVE_EVERY);
    return () => {
      stream.topics.remove(topic, outlet);
      if (!stream.topics.isEmpty || streams.get(id) !== stream) return;
      stream.feed.close();
      streams.delete(id);
      if (outlet.isCancelled && stream.position.id !== '') this.forgetLater(place, stream);
    };
  }

  private forgetLater(place: string, { position }: EventStream): void {
    const timeout = new Timeout(this.client.context.timers, () => {
      this.left.delete(place);
      position.advance('');
    });
    this.left.set(place, timeout);
    timeout.start(FORGET_AFTER);
  }

  private savePositions(): void {
    for (const { feed, position } of this.streams.values()) if (feed.isConnected) position.save();
    if (this.streams.size > 0) this.refresh.start(SAVE_EVERY);
  }
}
