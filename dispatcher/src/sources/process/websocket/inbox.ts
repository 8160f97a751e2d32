import type { WebSocketServiceDefinition, WebSocketSourceDefinition } from '../../kinds/websocket.js';
import type { Document } from '../document.js';
import type { Verdict } from '../error-rules.js';
import { reactionTo } from '../failures.js';
import { isKeepalive } from '../feed/housekeeping.js';
import type { Snapshot } from '../feed/snapshots.js';
import type { TopicState } from '../feed/topic-state.js';
import type { Hooks } from '../hooks.js';
import type { Client } from '../network/client.js';
import { type Misfit, traceItems } from '../selector.js';
import type { Router } from './router.js';
import type { Route, Topic, TopicGroup } from './topic-group.js';

/** Minimum time between two gaps for messages that cannot be read, in ms. */
const GAP_EVERY = 1000;

/** Passes the messages of a feed's connections to the topics that they concern. */
export class Inbox {
  constructor(
    private readonly client: Client<WebSocketSourceDefinition>,
    private readonly routers: ReadonlyMap<WebSocketServiceDefinition, Router>,
    private readonly refuse: (topic: Topic, reason: string) => void,
  ) {}

  /** @throws SourceError if a hook fails. */
  received(group: TopicGroup, document: Document, hooks: Hooks): void {
    const { statistics, context } = this.client;
    statistics.messages++;
    const verdict = this.client.judgeMessage(group.connection!.request!, document);
    if (verdict !== undefined) {
      this.receivedError(group, verdict);
      return;
    }
    const returned = hooks.has('message') ? hooks.message(document) : undefined;
    const fromModule = hooks.has('message') ? (returned ?? []) : undefined;
    let hasTopic = false;
    let isDelivered = false;
    for (const router of this.routers.values()) {
      const { topic, subscribe, retention } = router.service;
      router.remembersTopics =
        topic !== undefined && subscribe === undefined && retention.keep !== 'none' && !hooks.has('subscribe');
      const items = fromModule ?? router.select(document);
      traceItems(context, items);
      const emptied = items?.length === 0 && fromModule === undefined ? router.routeOfEmptyList(document) : undefined;
      if (emptied !== undefined) snapshotBegan(emptied, group);
      if (router.remembersTopics && items?.length && !group.hasSnapshot.has(router)) {
        group.hasSnapshot.add(router);
        for (const route of router.routes.values()) snapshotBegan(route, group);
      }
      hasTopic ||= router.sawTopic || (fromModule?.length ?? 0) > 0;
      const snapshot = router.snapshotOf(document, fromModule === undefined ? items : returned);
      if (snapshot !== undefined)
        isDelivered =
          this.update(router, group, snapshot, (state) => state.beginSnapshot(snapshot.isWhole)) || isDelivered;
      for (const item of snapshot?.items ?? items ?? []) {
        if ('problem' in item && isKeepalive(document.text, this.client.definition.keepalives)) continue;
        const route = router.routes.get(topic === undefined ? '' : item.topic!);
        if (route === undefined && router.remembersTopics && !('problem' in item) && item.topic !== undefined)
          router.unrequested.update(item.topic, (state) => state.deliver(item), router.createState);
        if (route?.topic.group !== group) continue;
        isDelivered = true;
        if ('problem' in item) this.lose([route.topic], group, item);
        else {
          // An excluded item does not show that `body` fits the feed.
          router.isProven ||= !item.isExcluded;
          if (router.isProven) this.heard(route.topic);
          else snapshotBegan(route, group);
          route.state.deliver(item);
        }
      }
      if (snapshot?.isWhole) this.update(router, group, snapshot, (state, keys) => state.endSnapshot(keys));
    }
    if (isDelivered) return;
    if (hasTopic) statistics.unmatched++;
    for (const router of this.routers.values()) {
      const problem = router.missed(document, group);
      if (problem !== undefined)
        for (const topic of router.topicsOf(group)) topic.setProblem(statistics.failed(problem));
    }
  }

  /** Changes the state of each topic of a snapshot. Returns whether any of them is requested. */
  private update(
    router: Router,
    group: TopicGroup,
    snapshot: Snapshot,
    change: (state: TopicState, keys: ReadonlySet<string>) => void,
  ): boolean {
    let isRequested = false;
    for (const [name, keys] of snapshot.keys) {
      const route = router.routes.get(name);
      if (route === undefined) router.unrequested.update(name, (state) => change(state, keys));
      if (route?.topic.group !== group) continue;
      isRequested = true;
      this.heard(route.topic);
      change(route.state, keys);
    }
    return isRequested;
  }

  /** Reports a message that cannot be read to all topics of its connection. */
  skip(group: TopicGroup, problem: string): void {
    const topics = [...group.topics].filter((topic) => topic.isSubscribed || !group.isAskedFor(topic));
    // A greeting precedes the state, and would come again.
    for (const { isConfirmed, routes } of topics) if (isConfirmed) for (const { state } of routes) state.tear();
    for (const { unrequested } of this.routers.values()) for (const state of unrequested.all) state.tear();
    group.renewal.schedule();
    this.lose(topics, group, { problem });
  }

  /** Reports a message that cannot be delivered: as a gap to topics that have data, and as a reason to the others. */
  private lose(topics: readonly Topic[], group: TopicGroup, { problem, isKeyless }: Omit<Misfit, 'topic'>): void {
    const reason = this.client.statistics.failed(problem);
    const now = this.client.context.clock.now();
    const isDue = now - group.gapAt >= GAP_EVERY;
    if (isDue) group.gapAt = now;
    for (const topic of topics) {
      if (topic.isConfirmed && isDue) topic.reportGap(isKeyless);
      else if (isKeyless) topic.owesKeylessGap = true;
      else topic.owesGap = true;
      if (!topic.isConfirmed) topic.setProblem(reason);
    }
  }

  private heard(topic: Topic): void {
    if (topic.isOutdated) topic.restart();
    topic.heardAt = this.client.context.clock.now();
    if (!topic.isConfirmed || topic.problem !== undefined || topic.owesGap || topic.owesKeylessGap) {
      topic.group.hasDelivered = true;
      topic.group.confirm(topic);
      this.client.statistics.succeeded();
    }
  }

  private receivedError(group: TopicGroup, verdict: Verdict): void {
    const { action, problem, pause, topic: name } = verdict;
    const { context, statistics } = this.client;
    const now = context.clock.now();
    const named = [...group.topics].filter((topic) => topic.isSubscribed && topic.name === name);
    const unconfirmed = named.filter(({ isConfirmed }) => !isConfirmed);
    const addressed = unconfirmed.length > 0 ? unconfirmed : named;
    const topics = name === undefined ? group.suspects(now, this.client.definition.timeout) : addressed;
    // An error that names no topic and follows no subscribe message can be retried only with a new connection.
    const isOfConnection = action === 'retry' && name === undefined && topics.length === 0;
    if (group.connection?.isLoggingIn || action === 'pause' || verdict.hasNewToken || isOfConnection) {
      group.connection?.fail(problem, pause);
      return;
    }
    const reason = statistics.failed(problem);
    for (const topic of topics) {
      topic.owesGap ||= topic.isConfirmed;
      if (name !== undefined) topic.batchSize = 1;
    }
    const refused =
      name === undefined ? [] : topics.filter(({ hasWorked }) => reactionTo(verdict, hasWorked) === 'refuse');
    for (const topic of refused) this.refuse(topic, reason);
    const retried = topics.filter((topic) => !refused.includes(topic));
    group.retry(retried, reason, now);
    group.connection?.wake();
  }
}

function snapshotBegan({ topic, state }: Route, group: TopicGroup): void {
  if (topic.group !== group) return;
  if (topic.isOutdated) topic.restart();
  state.snapshotBegan();
}
