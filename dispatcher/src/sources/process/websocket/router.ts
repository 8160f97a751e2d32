import type { WebSocketServiceDefinition } from '../../kinds/websocket.js';
import type { Document } from '../document.js';
import { isHousekeeping } from '../feed/housekeeping.js';
import { type Snapshot, Snapshots } from '../feed/snapshots.js';
import { type FeedParts, TopicState } from '../feed/topic-state.js';
import { UnrequestedTopics } from '../feed/unrequested-topics.js';
import { maxKeysOf } from '../outlet.js';
import { type Item, type Misfit, Selector } from '../selector.js';
import type { Route, Topic, TopicGroup } from './topic-group.js';

/** Number of undelivered messages that name a topic after which a service without any data is stale. */
const MAX_MENTIONS = 5;
/** The same for messages that name none, such as heartbeats. */
const MAX_MISSES = 100;
/** Number of topics that an undelivered message is searched for. */
const SEARCHED_TOPICS = 20;

/** Finds the data of one service in the messages of the feed. */
export class Router {
  readonly routes = new Map<string, Route>();
  readonly unrequested = new UnrequestedTopics();
  /** Whether the service has delivered anything, which shows that its options fit the feed. */
  isProven = false;
  /** Whether the last message had an item with a topic. */
  sawTopic = false;
  private readonly selector: Selector | undefined = undefined;
  /** The topic of the last item that no stream has requested. */
  private otherTopic: string | undefined = undefined;
  /** Whether the feed sends topics unasked whose last values a later subscriber needs. */
  remembersTopics = false;
  private readonly snapshots: Snapshots;
  private mentions = 0;
  private misses = 0;

  constructor(
    readonly service: WebSocketServiceDefinition,
    private readonly parts: FeedParts,
  ) {
    const { topic, messages } = service;
    // The topics of a feed with subscribe messages have snapshots of their own.
    this.snapshots = new Snapshots(service, parts.statistics, () =>
      this.remembersTopics ? [...this.routes.keys(), ...this.unrequested.names] : [],
    );
    if (messages !== undefined || topic === undefined)
      this.selector = new Selector(messages ?? {}, maxKeysOf(service) > 0, true);
  }

  private readonly hasTopic = (topic: string): boolean => {
    this.sawTopic = true;
    if (this.routes.has(topic)) return true;
    this.otherTopic = topic;
    return this.remembersTopics;
  };

  readonly createState = (): TopicState => new TopicState(this.service, this.parts, this.snapshots);

  select(document: Document): (Item | Misfit)[] | undefined {
    this.sawTopic = false;
    return this.selector?.select(document, this.hasTopic);
  }

  snapshotOf(document: Document, items: Snapshot['items'] | undefined): Snapshot | undefined {
    this.snapshots.isUnasked = this.remembersTopics;
    return this.selector && this.snapshots.of(document, items, this.selector);
  }

  routeOfEmptyList(document: Document): Route | undefined {
    const name = this.selector?.topicOfEmptyList(document);
    return name === undefined ? undefined : this.routes.get(name);
  }

  topicsOf(group: TopicGroup): Topic[] {
    return [...this.routes.values()].map(({ topic }) => topic).filter((topic) => topic.group === group);
  }

  /** Counts a message that no service has delivered. Returns a problem once it is likely that the options are wrong. */
  missed(document: Document, group: TopicGroup): string | undefined {
    const { text } = document;
    if (this.isProven || this.mentions >= MAX_MENTIONS || this.misses >= MAX_MISSES) return undefined;
    if (isHousekeeping(text, this.parts.keepalives) || this.selector?.excludes(document)) return undefined;
    const lower = text.toLowerCase();
    const stems = this.topicsOf(group)
      .slice(0, SEARCHED_TOPICS)
      .map(({ name }) => name.toLowerCase().split('@')[0]!);
    if (stems.some((stem) => stem !== '' && lower.includes(stem))) this.mentions++;
    // A feed that sends all topics unasked has proven the options with any topic.
    if (this.otherTopic === undefined || this.service.subscribe !== undefined) this.misses++;
    if (this.mentions < MAX_MENTIONS && this.misses < MAX_MISSES) return undefined;
    return this.otherTopic === undefined
      ? 'messages arrive, but "messages" selects nothing in them; see "trunkline sources --try"'
      : 'messages arrive only for other topics; spell "topic" as they do, see "trunkline sources --try"';
  }
}
