import type { Dispatcher } from '@trunkline/dispatcher';
import type { Session } from '@trunkline/proto/internal';
import type { Outbox } from '../../../../dispatcher/dist/peers/outbox/outbox.js';
import type { SlowSubscribers } from '../../../../dispatcher/dist/peers/outbox/slow-subscribers.js';
import type { Lane } from '../../../../dispatcher/dist/streams/delivery/lane.js';
import type { SimProcess } from '../../support/simulated-runtime.js';
import type { Wire } from '../network.js';
import { limits } from '../scenario.js';
import { Checker, peersOf } from './checker.js';

/** Answers may take this multiple of the outbox's size in addition (M-157). */
const ANSWER_FACTOR = 16;

/** Checks that outboxes stay within their size limit and that all credit is returned. */
export class Flow extends Checker {
  readonly name = 'flow';
  readonly rules = 'Flow';
  /** Outboxes that may hold responses for a subscriber with overflow `block`. */
  private readonly blocking = new WeakSet<Outbox>();

  override dispatcherStep(dispatcher: Dispatcher): void {
    const { outboxBytes, receiveWindow } = dispatcher.configuration.session;
    // With `block`, an outbox can hold all the data that providers have credit for. STATUS and END are always queued.
    const most = 2 * outboxBytes + receiveWindow * this.sim.members.length + 70_000;
    // A snapshot may wait for the next time slice despite its credit.
    const hasSlice = dispatcher.core.context.turns.size > 0;
    for (const { outbox, name, session, requests, slow } of dispatcher.peers.values()) {
      this.check(outbox.bytes >= 0 && outbox.bytes <= most, () => `outbox of ${name}: ${outbox.bytes} bytes`);
      this.check(outbox.waiting || outbox.bytes === 0, () => `outbox of ${name}: empty with ${outbox.bytes} bytes`);
      const stuck = (hasSlice ? outbox.congested : outbox.waiting) && session.credit > 0 && session.state === 'open';
      if ([...requests.values()].some(({ overflow }) => overflow === 'block')) this.blocking.add(outbox);
      // The outbox counts as blocking until it is empty, because it can still hold responses of an ended stream.
      else if (!outbox.waiting) this.blocking.delete(outbox);
      const blocking = this.blocking.has(outbox);
      const { reservedBytes } = outbox;
      this.check(
        reservedBytes <= ANSWER_FACTOR * outboxBytes,
        () => `outbox of ${name}: ${reservedBytes} answer bytes`,
      );
      const live = outbox.bytes - outbox.controlBytes - reservedBytes;
      const bounded = blocking || live <= outboxBytes;
      this.check(bounded, () => `outbox of ${name}: ${live} bytes of responses, at most ${outboxBytes}`);
      this.check(!stuck, () => `outbox of ${name}: not drained despite a credit of ${session.credit}`);
      if (slow !== undefined) this.checkSlowSubscribers(name, slow, outboxBytes, hasSlice);
    }
  }

  /** Checks the separate outboxes of subscriptions whose handlers are slow. */
  private checkSlowSubscribers(name: string, slow: SlowSubscribers, outboxBytes: number, hasSlice: boolean): void {
    for (const [{ code, overflow }, { port, outbox }] of slow.entries()) {
      const { bytes, controlBytes, reservedBytes } = outbox;
      const what = () =>
        `slow subscription ${code} of ${name}: ${bytes} bytes queued, limit ${slow.outboxBytes}, credit ${port.credit}`;
      this.check(bytes >= 0 && (outbox.waiting || bytes === 0), what);
      this.check(!(hasSlice ? outbox.congested : outbox.waiting) || port.credit <= 0 || port.state !== 'open', what);
      this.check(reservedBytes <= ANSWER_FACTOR * outboxBytes, what);
      // The limit shrinks when another subscription becomes slow, but data that is already queued must not end the
      // session.
      const most = overflow === 'disconnect' ? outboxBytes : slow.outboxBytes;
      this.check(overflow === 'block' || bytes - controlBytes - reservedBytes <= most, what);
    }
  }

  override quiet(dispatcher: Dispatcher): void {
    for (const { waiting, waitingBytes, name, session } of dispatcher.peers.values()) {
      this.check(
        !waiting && waitingBytes === 0,
        () => `${waitingBytes} bytes or a snapshot are still queued for ${name}`,
      );
      const member = this.sim.members.find((each) => each.name === name || each.plan.address === session.link.label);
      this.returned(name, session, member?.plan.receiveWindow ?? 0);
    }
    for (const { name, connection } of this.sim.members) {
      if (connection?.session)
        this.returned(`dispatcher for ${name}`, connection.session, dispatcher.configuration.session.receiveWindow);
    }
  }

  /** Checks that a peer has returned its credit. Credit is granted in steps of a quarter of the window. */
  private returned(name: string, session: Session, window: number): void {
    const missing = window - session.credit;
    this.check(missing < window / 4 + 1, () => `${name} has not returned ${missing} of ${window} bytes of credit`);
  }
}

/**
 * Checks that a session ends soon after a batch is lost or duplicated, which the count in the next heartbeat reveals.
 */
export class Damage extends Checker {
  readonly name = 'damage';
  readonly rules = '11';

  override damaged(wire: Wire, toAcceptor: boolean): void {
    const { world } = this.sim;
    const sender = toAcceptor ? wire.dialler : wire.acceptor;
    const receiver = toAcceptor ? wire.acceptor : wire.dialler;
    const session = this.sessionAt(wire, receiver);
    // If the session is not open yet, the batch belonged to the previous session.
    if (session?.state !== 'open') return;
    let waited = 0;
    const look = () => {
      if (!wire.open || session.state === 'closed' || !sender.alive || !receiver.alive) return;
      // A paused process cannot detect the damage, so a pause restarts the wait.
      waited += 100;
      if (sender.paused || receiver.paused) waited = 0;
      if (waited > 2 * limits.heartbeat! + 6000) {
        world.fail(this.violation(`the session of ${sender.name} continues after a batch was lost or duplicated`));
        return;
      }
      world.later(100, look);
    };
    world.later(100, look);
  }

  private violation(what: string): unknown {
    try {
      this.broken(what);
    } catch (error) {
      return error;
    }
  }

  private sessionAt(wire: Wire, receiver: SimProcess): Session | undefined {
    if (receiver === this.sim.dispatcherProcess) {
      const link = receiver === wire.acceptor ? wire.accepted : wire.dialled;
      return peersOf(this.sim.dispatcher!).find(({ session }) => session.link === link)?.session;
    }
    return this.sim.members.find(({ process }) => process === receiver)?.connection?.session;
  }
}

/** Checks that tables, timers and counters are always consistent, and empty once all clients have left. */
export class NothingLeft extends Checker {
  readonly name = 'nothing left';
  readonly rules = '12, 13';

  override dispatcherSample(dispatcher: Dispatcher): void {
    for (const { session } of dispatcher.peers.values()) this.faultless(session);
    // While bulk cleanup is pending, closed sessions may still have members in lanes.
    if (!dispatcher.core.bulkTasks.behind) this.agree(dispatcher);
  }

  private faultless(session: Session): void {
    for (const [fault, count] of Object.entries(session.faults)) {
      this.check(count === 0, () => `session of ${session.peer.name}: ${count} ${fault}`);
    }
  }

  private agree(dispatcher: Dispatcher): void {
    const { core, registry, peers } = dispatcher;
    let lines = 0;
    const filters = new Set<string>();
    const members = new Map<unknown, number>();
    for (const stream of registry.allStreams()) {
      lines++;
      let count = 0;
      for (const lane of stream.allLanes() as Iterable<Lane>) {
        if (lane.line !== stream.line) lines++;
        if (lane.options.filter !== undefined) filters.add(lane.options.filter.text);
        this.check(lane.members.length > 0, () => `${stream.code}: a lane without members`);
        for (const member of lane.members) {
          const { peer, counter } = member;
          // A disconnected subscriber stays in the lane, so that its losses can be reported if it returns.
          if (counter?.disconnected === true && peers.get(peer.id) !== peer) continue;
          count++;
          this.check(peers.get(peer.id) === peer, () => `${stream.code}: a member whose session is gone`);
          members.set(peer, (members.get(peer) ?? 0) + member.requestCount);
        }
      }
      this.check(stream.members === count, () => `${stream.code}: ${count} members, counted ${stream.members}`);
      const orphan = stream.service.unserved.has(stream);
      this.check(
        orphan === (stream.upstreams.length === 0 && stream.run?.isWaiting !== true),
        () => `${stream.code}: orphan ${orphan}, ${stream.upstreams.length} upstreams`,
      );
    }
    this.check(core.lines.size === lines, () => `${lines} lines, counted ${core.lines.size}`);
    this.check(core.filters.size === filters.size, () => `${filters.size} filters, ${core.filters.size} compiled`);
    for (const peer of peers.values()) {
      const expected = members.get(peer) ?? 0;
      this.check(
        peer.requests.size === expected,
        () => `${peer.name}: ${peer.requests.size} requests, ${expected} in lanes`,
      );
    }
  }

  override quiet(dispatcher: Dispatcher): void {
    this.check(!dispatcher.core.bulkTasks.behind, () => 'a bulk task is unfinished');
    this.agree(dispatcher);
    for (const { connection, name, provider } of this.sim.members) {
      if (connection?.session !== undefined) this.faultless(connection.session);
      const runs = provider?.runs.size ?? 0;
      this.check(
        (provider?.provider.subscriptions ?? 0) === runs,
        () => `${name}: ${provider?.provider.subscriptions} subscriptions, ${runs} runs`,
      );
    }
  }

  override empty(dispatcher: Dispatcher): void {
    const { core, registry, peers, peerTable, host } = dispatcher;
    this.check(registry.streamCount === 0, () => `${registry.streamCount} streams are left`);
    this.check(core.lines.size === 0, () => `${core.lines.size} lines are left`);
    this.check(core.filters.size === 0, () => `${core.filters.size} filters are left`);
    for (const service of registry.allServices()) {
      const { definition, streams, subscribers, unserved } = service;
      const none = streams === 0 && subscribers === 0 && unserved.size === 0;
      this.check(
        none,
        () => `${definition.name}: ${streams} streams, ${subscribers} subscribers, ${unserved.size} without a provider`,
      );
    }
    const providers = this.sim.members.filter(({ provider }) => provider !== undefined);
    this.check(peers.size === providers.length, () => `${peers.size} sessions, ${providers.length} providers`);
    const dialledIn = providers.filter(({ plan }) => plan.address === undefined).length;
    this.check(host.size === dialledIn, () => `${host.size} links, ${dialledIn} connected providers`);
    // Each open session has a heartbeat timer, a liveness timer and, if its token expires, an expiry timer. The queues
    // share one timer, and so do the former peers and the outcomes that are kept for resends.
    const timers = this.sim.dispatcherProcess!.timers.size;
    const keepsOutcomes = Reflect.get(registry.recentOutcomes, 'timer').active;
    const own = [[...dispatcher.queues.all()].length > 0, peerTable.former.size > 0, keepsOutcomes].filter(
      Boolean,
    ).length;
    const expiring = peersOf(dispatcher).filter(({ principal }) => principal.expires !== undefined).length;
    this.check(timers === 2 * peers.size + expiring + own, () => `${timers} timers, ${peers.size} sessions`);
    for (const { name, outbox, requests } of peers.values()) {
      this.check(
        outbox.bytes === 0 && requests.size === 0,
        () => `${name}: ${outbox.bytes} bytes, ${requests.size} requests`,
      );
    }
    for (const member of this.sim.members) this.memberEmpty(member);
  }

  private memberEmpty({ name, subscriber, provider, process }: Checker['sim']['members'][number]): void {
    if (subscriber !== undefined) {
      const { subscriptions, lines, calls, sends } = subscriber.client.counts;
      const sum = subscriptions + lines + calls + sends;
      this.check(sum === 0, () => `${name}: ${subscriptions} subscriptions, ${lines} lines, ${calls} calls`);
    }
    if (provider === undefined) {
      this.check(process?.timers.size === 0, () => `${name}: ${process?.timers.size} timers after close`);
    } else {
      const { subscriptions } = provider.provider;
      this.check(subscriptions === 0, () => `${name}: still serves ${subscriptions}`);
      // A session has timers for heartbeats and liveness, and one for renewal if its token expires. Static providers have no token.
      const timers = this.sim.access.enabled && !name.startsWith('static') ? 3 : 2;
      this.check(process?.timers.size === timers, () => `${name}: ${process?.timers.size} timers in one session`);
    }
  }
}
