import { type payload, TrunklineError, writeJson } from '@trunkline/proto/internal';
import { exponentialDelay } from '../../../core/backoff.js';
import type { WebSocketServiceDefinition, WebSocketSourceDefinition } from '../../kinds/websocket.js';
import { Budget } from '../budget.js';
import { shownReason } from '../failures.js';
import { HookFailures } from '../feed/hook-failures.js';
import type { Hooks } from '../hooks.js';
import { Client } from '../network/client.js';
import { maxKeysOf, type Outlet } from '../outlet.js';
import { PERMIT_POLL, type Standing } from '../permit.js';
import { type Leave, type Source, type SourceSetting, Timeout } from '../source.js';
import { fillJson, fillText } from '../templates.js';
import { FeedConnection, type FeedListener } from './feed-connection.js';
import { Inbox } from './inbox.js';
import { Router } from './router.js';
import { ROUND_TRIP, type Route, Topic, TopicGroup } from './topic-group.js';

/** Longest backoff between connection attempts, in ms. A connection that has lasted this long or has delivered data resets the backoff. */
const MAX_DIAL_BACKOFF = 60_000;
/** The budget of a module's own requests, such as those for the token of a connection. */
const FETCH_BUDGET = { requests: 60, per: 60_000, burst: 6 };
/** Time that a service which joins a subscribed topic waits for a value before it asks for one, in ms. */
const VALUE_WITHIN = 1000;
/** A feed may close the connection at a long message. @limit Topic | {count} characters | `PARAMS_INVALID` */
const MAX_TOPIC = 256;
const MAX_REMEMBERED_REFUSALS = 10_000;

/** The earliest time of the next connection attempt, in ms. It outlives reloads, because feeds ban frequent attempts. */
interface DialSchedule {
  notBefore: number;
  failures: number;
  /** The reason why the last connection was lost, until the next attempt. */
  outage: string | undefined;
}

/** Multiplexes the topics that have subscribers over as few connections to one feed as its limits allow. */
export class WebSocketSource implements Source<WebSocketServiceDefinition> {
  private readonly routers = new Map<WebSocketServiceDefinition, Router>();
  /** The topics by channel and name. */
  private readonly topics = new Map<string, Topic>();
  /** The reasons for recent refusals by channel and name, oldest first. */
  private readonly refused = new Map<string, { readonly reason: string; readonly until: number }>();
  /** The routes without streams, oldest first, each with the function that removes it. */
  private readonly unused = new Map<Route, () => void>();
  private readonly groups = new Set<TopicGroup>();
  private readonly nextDial: Timeout;
  private readonly silenceCheck: Timeout;
  /** Fires when a topic that is backing off may be subscribed again. */
  private readonly wakeUp: Timeout;
  private readonly retained = { bytes: 0 };
  private readonly inbox: Inbox;
  private readonly hookFailures: HookFailures;
  readonly client: Client<WebSocketSourceDefinition>;
  private readonly dialing: DialSchedule;

  constructor(
    private readonly definition: WebSocketSourceDefinition,
    { context, statistics, previous, permit, saved }: SourceSetting,
  ) {
    const old = previous instanceof WebSocketSource ? previous : undefined;
    const budget = old?.client.budget ?? new Budget(context.clock, FETCH_BUDGET, permit);
    const client = new Client(definition, { context, statistics, budget, permit, saved, previous: old?.client });
    this.client = client;
    this.dialing = old?.dialing ?? { notBefore: context.clock.now(), failures: 0, outage: undefined };
    this.inbox = new Inbox(client, this.routers, (topic, reason) => this.refuse(topic, reason));
    this.hookFailures = new HookFailures(context);
    this.wakeUp = new Timeout(context.timers, () => {
      for (const { connection } of this.groups) connection?.wake();
    });
    client.queue.onPause = () => this.delayDialing(client.budget.pause);
    this.nextDial = new Timeout(context.timers, () => this.dial());
    this.silenceCheck = new Timeout(context.timers, () => this.checkTopics());
    this.checkTopics();
  }

  join(service: WebSocketServiceDefinition, outlet: Outlet): Leave {
    const { params } = outlet.subscription;
    const name = fillText(service.topic ?? '', params);
    if (name.length > MAX_TOPIC) {
      throw new TrunklineError('PARAMS_INVALID', `the params make the topic longer than ${MAX_TOPIC} characters`);
    }
    if (name.includes(',') && /[^"]\{\$topics\}|\{\$topics\}[^"]/.test(writeJson(service.subscribe) ?? '')) {
      throw new TrunklineError('PARAMS_INVALID', 'the topic must not contain a comma');
    }
    const route = this.routers.get(service)?.routes.get(name) ?? this.addRoute(service, name, outlet);
    route.expiry.stop();
    this.unused.delete(route);
    // A stream that a reload has moved here may have missed messages in between. The topic's values are newer.
    if (outlet.wasMoved) {
      outlet.load.begin();
      outlet.load.gap();
    }
    route.state.add(outlet);
    route.topic.group.triage.join(route.topic, outlet);
    return () => this.leave(service, route, outlet);
  }

  get standing(): Standing {
    const wait = Math.min(this.definition.dialEvery, this.dialing.notBefore - this.client.context.clock.now());
    return { ...this.client.budget.standing, waitMs: Math.max(0, Math.ceil(wait)) };
  }

  inherit(handover: payload.SourceHandover): void {
    const { dialing, client } = this;
    const { pauseMs, waitMs } = handover;
    client.budget.inherit(handover);
    this.delayDialing(Math.max(pauseMs, waitMs));
    if (pauseMs === 0) return;
    dialing.outage = client.statistics.reason(`rate limited for ${Math.ceil(pauseMs / 1000)} s`);
    for (const group of this.groups) if (!group.connection) group.lost(dialing.outage);
  }

  close(): void {
    for (const group of this.groups) group.close();
    for (const { routes } of this.routers.values()) {
      for (const { expiry, state } of routes.values()) {
        expiry.stop();
        state.close();
      }
    }
    this.groups.clear();
    this.routers.clear();
    this.nextDial.stop();
    this.silenceCheck.stop();
    this.wakeUp.stop();
    this.client.close();
  }

  figures(): Partial<payload.SourceFigures> {
    return { connections: [...this.groups].filter(({ connection, problem }) => connection && !problem).length };
  }

  // ---- Topics ----

  private addRoute(service: WebSocketServiceDefinition, name: string, outlet: Outlet): Route {
    const topic = this.topicFor(service, name, outlet.subscription.params);
    const isFirst = !this.routers.has(service);
    const { context, statistics } = this.client;
    const parts = { context, statistics, retained: this.retained, keepalives: this.definition.keepalives };
    const router = this.routers.getOrInsertComputed(service, () => new Router(service, parts));
    const expiry = new Timeout(context.timers, () => this.removeRoute(service, route));
    const remembered = router.unrequested.take(name);
    const state = remembered ?? router.createState();
    const route: Route = { topic, state, expiry };
    router.routes.set(name, route);
    topic.routes.add(route);
    topic.service = service;
    if (remembered !== undefined) topic.isOutdated = false;
    if (state.needsRenewal) topic.group.renewal.schedule();
    // The feed may have sent the route's values before the route existed, and repeats them only when asked again.
    const hasMissed = topic.group.isAskedFor(topic)
      ? topic.isSubscribed
      : isFirst && topic.group.connection?.hasMessages;
    const needsKeys = topic.isTable || outlet.isOutdated || (maxKeysOf(service) > 0 && !outlet.wasMoved);
    if (hasMissed && needsKeys) topic.group.renew(topic);
    else if (hasMissed && service.retention.keep === 'last' && !outlet.wasMoved) this.renewIfSilent(route);
    if (topic.isSubscribed || topic.problem !== undefined) state.setProblem(topic.problem);
    return route;
  }

  /** A busy topic soon has a value anyway, and its other streams would lose messages to a new subscription. */
  private renewIfSilent({ topic, state }: Route): void {
    const { group } = topic;
    const { connection } = group;
    new Timeout(this.client.context.timers, () => {
      const isCurrent = this.groups.has(group) && group.connection === connection && group.topics.has(topic);
      if (isCurrent && state.bytes === 0 && state.outlets.size > 0) group.renew(topic);
    }).start(VALUE_WITHIN);
  }

  private topicFor(service: WebSocketServiceDefinition, name: string, params: unknown): Topic {
    const channel = writeJson(fillJson(service.subscribe ?? null, params, { $topics: [''], $id: 0 }))!;
    const id = `${channel} ${name}`;
    const refused = this.refused.get(id);
    if (refused !== undefined && refused.until > this.client.context.clock.now()) {
      throw new TrunklineError('REFUSED', shownReason(service, refused.reason, true));
    }
    return this.topics.getOrInsertComputed(id, () => {
      const topic = new Topic(name, channel, service, params, this.groupWithRoom());
      topic.group.add(topic);
      this.scheduleDial();
      return topic;
    });
  }

  private groupWithRoom(): TopicGroup {
    const { topicsPerConnection, maxConnections } = this.definition;
    for (;;) {
      for (const group of this.groups) if (group.topics.size < topicsPerConnection) return group;
      const [removeOldest] = this.unused.values();
      if (this.groups.size < maxConnections) this.groups.add(new TopicGroup(this.dialing.outage, this.client));
      else if (removeOldest !== undefined) removeOldest();
      else {
        const problem = `already subscribed to ${topicsPerConnection * maxConnections} topics`;
        throw new TrunklineError('LIMIT_EXCEEDED', this.client.statistics.reason(problem));
      }
    }
  }

  private leave(service: WebSocketServiceDefinition, route: Route, outlet: Outlet): void {
    route.state.remove(outlet);
    if (route.state.outlets.size > 0 || !this.routers.has(service)) return;
    if (route.topic.refusal !== undefined) this.removeRoute(service, route);
    else {
      this.unused.set(route, () => this.removeRoute(service, route));
      route.expiry.start(this.definition.grace);
    }
  }

  private removeRoute(service: WebSocketServiceDefinition, route: Route): void {
    const { topic } = route;
    const { routes, unrequested, remembersTopics } = this.routers.get(service)!;
    route.expiry.stop();
    this.unused.delete(route);
    if (remembersTopics && topic.isSubscribed) unrequested.put(topic.name, route.state);
    else route.state.close();
    routes.delete(topic.name);
    if (routes.size === 0) {
      unrequested.clear();
      this.routers.delete(service);
    }
    topic.routes.delete(route);
    if (topic.routes.size > 0) return;
    this.topics.delete(`${topic.channel} ${topic.name}`);
    topic.group.remove(topic);
    if (topic.group.topics.size > 0) return;
    topic.group.close();
    this.groups.delete(topic.group);
  }

  /** Marks the topics stale that have exceeded `topicSilence`, and subscribes to them again. */
  private checkTopics(): void {
    const { topicSilence } = this.definition;
    if (topicSilence === undefined) return;
    const now = this.client.context.clock.now();
    for (const topic of this.topics.values()) {
      if (!topic.isSubscribed || now - topic.heardAt < topicSilence) continue;
      topic.isSilent = true;
      topic.owesGap = true;
      topic.setProblem(this.client.statistics.failed(`no message for the topic for ${topicSilence / 1000} s`));
      topic.group.resubscribe(topic);
    }
    this.silenceCheck.start(topicSilence / 4);
  }

  // ---- Connections ----

  private scheduleDial(): void {
    this.nextDial.start(this.dialing.notBefore - this.client.context.clock.now());
  }

  private dial(): void {
    const { dialing } = this;
    const { context, statistics, permit } = this.client;
    const waiting = [...this.groups].filter(({ connection }) => connection === undefined);
    const [group] = waiting.sort((a, b) => a.dialedAt - b.dialedAt);
    if (group === undefined) return;
    const now = context.clock.now();
    if (!permit.isValid) {
      this.nextDial.start(PERMIT_POLL);
      return;
    }
    if (now >= dialing.notBefore) {
      this.delayDialing(this.definition.dialEvery);
      permit.changed();
      statistics.requests++;
      dialing.outage = undefined;
      group.dialedAt = now;
      group.hasDelivered = false;
      group.hasSnapshot = new WeakSet();
      const named = (name?: string) => [...group.topics].filter((topic) => (name ?? topic.name) === topic.name);
      const listener: FeedListener = {
        nextMessages: (hooks, nextId) => this.nextMessages(group, hooks, nextId),
        onMessage: (document, hooks) => this.inbox.received(group, document, hooks),
        onUnreadable: () =>
          this.inbox.skip(
            group,
            'a message is not JSON; list it in "keepalives", or read it with the hook "decode" of a "module"',
          ),
        onHookFailure: (error) => {
          if (!this.hookFailures.isSkippable(error)) throw error;
          this.inbox.skip(group, error.message);
        },
        onLost: (problem, pause) => this.lost(group, problem, pause),
      };
      group.connection = new FeedConnection(this.client, listener, {
        gap(name) {
          for (const topic of named(name)) topic.reportGap();
        },
        refuse: (name, message) => {
          for (const topic of named(name)) this.refuse(topic, statistics.failed(context.redact(message)));
        },
      });
    }
    this.scheduleDial();
  }

  /** Returns the messages for the next change of a connection's topics. */
  private nextMessages(group: TopicGroup, hooks: Hooks, nextId: () => number): readonly unknown[] {
    const now = this.client.context.clock.now();
    const { topicsPerMessage, topicsPerConnection } = this.definition;
    for (;;) {
      const { verb, topics } = group.nextChange(topicsPerMessage, now, topicsPerConnection) ?? {};
      if (verb === undefined || topics === undefined) break;
      const names = topics.map(({ name }) => name);
      const [{ service, params }] = topics as [Topic];
      if (hooks.has('subscribe')) {
        const all = [...new Set([...group.topics].filter((topic) => topic.isSubscribed).map(({ name }) => name))];
        const [added, removed] = verb === 'subscribe' ? [names, []] : [[], names];
        const messages = hooks.subscribe({ added, removed, all });
        if (messages.length > 0) return messages;
      } else if (service[verb] !== undefined)
        return [fillJson(service[verb], params, { $topics: names, $id: nextId(), $now: Date.now() })];
    }
    const waits = [...this.groups].flatMap((each) => each.nextAttempt(now) ?? []).filter((wait) => wait > 0);
    if (waits.length > 0) this.wakeUp.start(Math.min(...waits));
    return [];
  }

  /** Postpones the next connection attempt by at least `ms`. The jitter only adds to the delay. */
  private delayDialing(ms: number): void {
    const { dialing, client } = this;
    dialing.notBefore = Math.max(dialing.notBefore, client.context.clock.now() + ms * (1 + Math.random() / 5));
  }

  private lost(group: TopicGroup, problem: string, pause: number | undefined): void {
    const { dialing } = this;
    const { context, statistics } = this.client;
    const { dialEvery } = this.definition;
    const lasted = context.clock.now() - group.dialedAt;
    if (lasted >= MAX_DIAL_BACKOFF || group.hasDelivered) dialing.failures = 0;
    this.delayDialing(exponentialDelay(dialEvery, MAX_DIAL_BACKOFF, dialing.failures++) - lasted);
    if (pause) {
      this.delayDialing(pause);
      this.client.budget.pauseFor(pause);
    }
    dialing.outage = statistics.failed(problem);
    // Some feeds close the connection instead of rejecting a topic.
    const now = context.clock.now();
    const suspects = group.suspects(now, ROUND_TRIP).filter((topic) => !topic.hasWorked);
    group.lost(dialing.outage);
    for (const { unrequested } of this.routers.values()) unrequested.clear();
    if (pause === undefined && group.topics.size > 1) group.retry(suspects, dialing.outage, now);
    // A topic that is waiting for its first connection would otherwise stay live for as long as the backoff lasts.
    for (const other of this.groups) if (!other.connection && !other.problem) other.lost(dialing.outage);
    this.scheduleDial();
  }

  private refuse(topic: Topic, reason: string): void {
    const id = `${topic.channel} ${topic.name}`;
    this.refused.delete(id);
    this.refused.set(id, { reason, until: this.client.context.clock.now() + this.definition.grace });
    if (this.refused.size > MAX_REMEMBERED_REFUSALS) this.refused.delete(this.refused.keys().next().value!);
    topic.refusal = reason;
    topic.isSubscribed = false;
    for (const route of [...topic.routes]) {
      this.unused.get(route)?.();
      for (const outlet of [...route.state.outlets]) outlet.refuse(reason);
    }
  }
}
