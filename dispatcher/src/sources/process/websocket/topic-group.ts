import { exponentialDelay } from '../../../core/backoff.js';
import type { WebSocketServiceDefinition } from '../../kinds/websocket.js';
import { RENEWING, Renewal } from '../feed/renewal.js';
import type { TopicState } from '../feed/topic-state.js';
import { Line } from '../line.js';
import { backoff, type SourceParts, type Timeout } from '../source.js';
import { Triage } from '../triage.js';
import type { FeedConnection } from './feed-connection.js';

/** Time within which a feed is expected to reject a subscribe message, in ms. */
export const ROUND_TRIP = 1000;
const FIRST_RETRY = 1000;
const MAX_HOLD = 60_000;

/** Topics of one channel that a message subscribes or unsubscribes. */
export interface Change {
  readonly verb: 'subscribe' | 'unsubscribe';
  readonly topics: readonly Topic[];
}

/** One upstream subscription. Services that send the same subscribe message for a topic share it. */
export class Topic {
  readonly routes = new Set<Route>();
  /** The reason why the topic is stale. */
  problem: string | undefined = undefined;
  /** The reason why the source will not serve the topic. */
  refusal: string | undefined = undefined;
  /** Whether the feed has been told to send the topic on the current connection. */
  isSubscribed = false;
  /** Whether a message has arrived since the topic was subscribed. */
  isConfirmed = false;
  /** Whether `topicSilence` has passed without a message. */
  isSilent = false;
  /** Whether messages may have been lost since the last gap was reported. */
  owesGap = false;
  /** The same for items without a key, which change no row. */
  owesKeylessGap = false;
  /** Whether the topic's tables may have keys from before the current connection. */
  isOutdated = true;
  /** Time of the last message or subscription, in ms. */
  heardAt = 0;
  subscribedAt = 0;
  /** Maximum size of the topic's next batch, while a rejected batch is searched for the topic that caused it. */
  maxBatch: number | undefined = undefined;
  /** Size of the batch in which the topic was last subscribed. */
  batchSize = 0;
  /** Number of times in a row that the topic was rejected on its own, and the time of its next attempt. */
  rejections = 0;
  notBefore = 0;

  /**
   * @param channel Identifies the subscribe message without its topics. Topics of one channel can share a message.
   * @param service The latest service that reads the topic, so that a reload takes effect.
   * @param params The params of the first stream, which fill the subscribe and unsubscribe messages.
   */
  constructor(
    readonly name: string,
    readonly channel: string,
    public service: WebSocketServiceDefinition,
    readonly params: unknown,
    readonly group: TopicGroup,
  ) {}

  setProblem(problem: string | undefined): void {
    this.problem = problem;
    for (const { state } of this.routes) state.setProblem(problem);
  }

  /** Whether the feed sends the topic as a snapshot, followed by changes and removals. */
  get isTable(): boolean {
    return [...this.routes].some(({ state }) => state.isTable);
  }

  get hasWorked(): boolean {
    return [...this.routes].some(({ state }) => state.hasWorked);
  }

  get isInherited(): boolean {
    return [...this.routes].some(({ state }) => [...state.outlets].some(({ isInherited }) => isInherited));
  }

  /** Prepares for the snapshot with which the feed begins a subscription. */
  restart(): void {
    this.isOutdated = false;
    for (const { state } of this.routes) state.restart();
  }

  /** Ends an outage. Its gap goes first, so that a value from before it is never live. */
  resume(): void {
    if (this.owesGap || this.owesKeylessGap) this.reportGap(true);
    this.setProblem(undefined);
  }

  reportGap(isKeyless = false): void {
    const changesNoRow = isKeyless && !this.owesGap;
    this.owesGap = false;
    this.owesKeylessGap = false;
    for (const { state } of this.routes) state.gap(changesNoRow);
  }
}

/** The streams of one service that read one topic. */
export interface Route {
  readonly topic: Topic;
  readonly state: TopicState;
  /** Fires when a route without streams is removed. */
  readonly expiry: Timeout;
}

/** The topics that share one connection, and the messages that are still needed to subscribe to exactly these topics. */
export class TopicGroup {
  readonly topics = new Set<Topic>();
  connection: FeedConnection | undefined = undefined;
  dialedAt = 0;
  /** Whether the current connection has delivered data. */
  hasDelivered = false;
  /** The routers for which the current connection has begun to send a snapshot. */
  hasSnapshot = new WeakSet<object>();
  /** Time of the last gap for a message that could not be read. */
  gapAt = Number.NEGATIVE_INFINITY;
  private readonly toSubscribe = new Line<Topic>();
  private readonly toUnsubscribe = new Set<Topic>();
  /** Number of subscribe messages that have been rejected since a topic last had its first data. */
  private rejections = 0;
  private notBefore = 0;
  private lastVerb: Change['verb'] = 'subscribe';
  private wasOverloaded = false;
  /** Watches the topics that wait for their first subscribe message. */
  readonly triage: Triage<Topic>;
  readonly renewal: Renewal;

  /** @param problem The reason why there is no connection. */
  constructor(
    public problem: string | undefined,
    parts: SourceParts,
  ) {
    this.triage = new Triage<Topic>(this.toSubscribe, parts, '"sendEvery"');
    this.renewal = new Renewal(parts.context, () => this.renewTorn());
  }

  close(): void {
    this.renewal.stop();
    this.connection?.close();
  }

  add(topic: Topic): void {
    this.topics.add(topic);
    topic.problem = this.problem;
    this.toSubscribe.add(topic);
    this.triage.add(topic, []);
    this.connection?.wake();
  }

  /** Removes a topic. An unsubscribe message follows if the topic is subscribed. */
  remove(topic: Topic): void {
    this.topics.delete(topic);
    this.toSubscribe.delete(topic);
    this.triage.delete(topic);
    if (topic.isSubscribed) this.toUnsubscribe.add(topic);
    topic.isSubscribed = false;
    this.connection?.wake();
  }

  resubscribe(topic: Topic): void {
    this.remove(topic);
    this.topics.add(topic);
    this.toSubscribe.add(topic);
  }

  /** Makes the feed send a topic's current values again. One that sends its topics unasked needs a new connection. */
  renew(topic: Topic): void {
    if (this.isAskedFor(topic)) this.resubscribe(topic);
    else this.connection?.fail(RENEWING);
  }

  private renewTorn(): boolean {
    const { connection } = this;
    const torn = [...this.topics].filter(
      ({ isSubscribed, routes }) => isSubscribed && [...routes].some(({ state }) => state.needsRenewal),
    );
    // A feed may ignore a second subscribe message unless an unsubscribe message has preceded it.
    const canResubscribe = (topic: Topic) =>
      connection?.hasSubscribeHook || (this.isAskedFor(topic) && topic.service.unsubscribe !== undefined);
    if (torn.every(canResubscribe)) for (const topic of torn) this.resubscribe(topic);
    else connection?.fail(RENEWING);
    return torn.length > 0;
  }

  /** Whether the feed sends a topic only after a subscribe message. */
  isAskedFor({ service }: Topic): boolean {
    return service.subscribe !== undefined || this.connection?.hasSubscribeHook === true;
  }

  /** Marks all topics stale, and prepares to subscribe to them on the next connection. */
  lost(problem: string): void {
    this.connection = undefined;
    this.problem = problem;
    this.toUnsubscribe.clear();
    for (const topic of this.topics) {
      topic.owesGap ||= topic.isSubscribed || !topic.isOutdated;
      topic.isOutdated = true;
      topic.isSubscribed = false;
      if (!this.triage.has(topic)) this.toSubscribe.add(topic);
      topic.setProblem(problem);
    }
  }

  /** The topics without data from the latest subscribe messages, to which an error without a topic may refer. */
  suspects(now: number, within: number): Topic[] {
    const recent = [...this.topics].filter((topic) => topic.isSubscribed && now - topic.subscribedAt <= within);
    const latest = recent.reduce((time, { subscribedAt }) => Math.max(time, subscribedAt), 0);
    return recent.filter(({ isConfirmed, subscribedAt }) => !isConfirmed && latest - subscribedAt <= ROUND_TRIP);
  }

  /**
   * Subscribes to rejected topics again in halves, so that one bad topic does not starve the others of its batch. A
   * topic that is rejected on its own backs off, and stays stale until it has data.
   */
  retry(topics: readonly Topic[], reason: string, now: number): void {
    for (const topic of topics) {
      topic.isSubscribed = false;
      topic.maxBatch = Math.ceil(topic.batchSize / 2);
      if (topic.batchSize === 1) {
        topic.isSilent = true;
        topic.notBefore = now + backoff(FIRST_RETRY, ++topic.rejections);
      }
      topic.setProblem(reason);
      this.toSubscribe.add(topic);
    }
    // A feed that rejects everything, for example for its rate limit, must not get twice as many messages each time.
    if (topics.some(({ batchSize }) => batchSize > 1))
      this.notBefore = now + exponentialDelay(250, MAX_HOLD, this.rejections++);
  }

  /** Notes the first data of a topic. */
  confirm(topic: Topic): void {
    if (!topic.isConfirmed) this.rejections = 0;
    topic.isConfirmed = true;
    topic.isSilent = false;
    topic.maxBatch = undefined;
    topic.rejections = 0;
    topic.resume();
  }

  /** Time until a topic that is backing off may be subscribed, in ms. Undefined if there is none. */
  nextAttempt(now: number): number | undefined {
    if (this.triage.spare !== undefined) return this.notBefore - now;
    if (this.toSubscribe.size === 0) return undefined;
    const earliest = [...this.toSubscribe].reduce((time, { notBefore }) => Math.min(time, notBefore), Infinity);
    return Math.max(earliest, this.notBefore) - now;
  }

  /** Returns the next change for up to `limit` topics. Unsubscribing goes first, to make room on the connection. */
  nextChange(limit: number, now: number, maxTopics = 0): Change | undefined {
    this.problem = undefined;
    this.triage.review();
    this.wasOverloaded ||= this.triage.isOverloaded;
    const maySubscribe = now >= this.notBefore && (this.toUnsubscribe.size === 0 || this.mayOvertake(maxTopics));
    const added = maySubscribe ? this.takeAdded(limit, now) : [];
    const verb = added.length > 0 ? 'subscribe' : 'unsubscribe';
    const topics = added.length > 0 ? added : takeBatch(this.toUnsubscribe, limit);
    if (topics.length === 0) return undefined;
    this.lastVerb = verb;
    for (const topic of added) {
      this.triage.start(topic);
      topic.batchSize = topics.length;
      // A feed that sends its topics unasked has one snapshot per connection, which may have arrived already.
      const hasArrived = !this.isAskedFor(topic) && !topic.isOutdated;
      if (!hasArrived) topic.restart();
      this.subscribed(topic, now, hasArrived && topic.problem === undefined);
    }
    return { verb, topics };
  }

  /**
   * From an overload on, the two verbs take turns where that is safe. Its topics expire one `grace` later, and would
   * then take every message.
   */
  private mayOvertake(maxTopics: number): boolean {
    if (!this.wasOverloaded || this.lastVerb === 'subscribe') return false;
    const subscribed = [...this.topics].filter(({ isSubscribed }) => isSubscribed).length + this.toUnsubscribe.size;
    if (subscribed + this.toSubscribe.size > maxTopics) return false;
    const leaving = new Set([...this.toUnsubscribe].map(({ name }) => name));
    return ![...this.toSubscribe].some(({ name }) => leaving.has(name));
  }

  private takeAdded(limit: number, now: number): Topic[] {
    const topics = takeBatch(this.toSubscribe, limit, now);
    if (topics.length > 0 || this.toUnsubscribe.size > 0 || this.triage.spare === undefined) return topics;
    return takeBatch(new Set([this.triage.spare, ...this.triage.waiting]), limit);
  }

  /** @param isFlowing Whether the current connection has been delivering the topic unasked. */
  private subscribed(topic: Topic, now: number, isFlowing: boolean): void {
    topic.isSubscribed = true;
    topic.isConfirmed &&= isFlowing;
    topic.heardAt = now;
    topic.subscribedAt = now;
    // A topic with earlier data has missed messages since it was rejected, or since another runner had it.
    topic.owesGap ||= topic.isInherited || (!isFlowing && topic.hasWorked);
    // A topic that has been silent stays stale until data arrives.
    if (!topic.isSilent) topic.resume();
  }
}

/** Removes and returns the first topic of a set together with further topics of its channel. */
function takeBatch(topics: Set<Topic> | Line<Topic>, limit: number, now = Number.POSITIVE_INFINITY): Topic[] {
  const batch: Topic[] = [];
  for (const topic of topics) {
    const [first = topic] = batch;
    if (topic.notBefore > now || topic.channel !== first.channel || topic.maxBatch !== first.maxBatch) continue;
    topics.delete(topic);
    if (batch.push(topic) >= Math.min(limit, first.maxBatch ?? limit)) break;
  }
  return batch;
}
