import { Flag, messageKey, OFFSET, payload, readU32, Session, Turns, Type } from '@trunkline/proto/internal';
import { LivePrincipal } from '../../../dispatcher/dist/access/live-principals.js';
import { AccessRole } from '../../../dispatcher/dist/access/role.js';
import { Drain } from '../../../dispatcher/dist/peers/drain.js';
import { Outbox } from '../../../dispatcher/dist/peers/outbox/outbox.js';
import { GapEntry, type OutboxEntry } from '../../../dispatcher/dist/peers/outbox/outbox-entry.js';
import type { Missed } from '../../../dispatcher/dist/peers/outbox/recipient.js';
import { SnapshotQueue } from '../../../dispatcher/dist/peers/outbox/snapshot-queue.js';
import { Peer } from '../../../dispatcher/dist/peers/peer.js';
import { ClientAdmission } from '../../../dispatcher/dist/protocol/admission.js';
import { ProviderMessages } from '../../../dispatcher/dist/protocol/provider-messages.js';
import { Subscriptions } from '../../../dispatcher/dist/protocol/subscriptions.js';
import { Pacer, Prober } from '../../../dispatcher/dist/providers/pacer.js';
import type { Provider } from '../../../dispatcher/dist/providers/provider.js';
import { Upstream } from '../../../dispatcher/dist/providers/upstream.js';
import { DeliveryCounter } from '../../../dispatcher/dist/streams/delivery/delivery-counter.js';
import { SpecialLane } from '../../../dispatcher/dist/streams/delivery/lane.js';
import { StreamMember } from '../../../dispatcher/dist/streams/delivery/member.js';
import { Registry } from '../../../dispatcher/dist/streams/registry.js';
import { HistoryReader } from '../../../dispatcher/dist/streams/retained/history-reader.js';
import { Stream } from '../../../dispatcher/dist/streams/stream.js';
import { ProviderSession } from '../../../publisher-sdk/dist/provider-session.js';
import { Delivery } from '../../../subscriber-sdk/dist/subscriptions/delivery.js';
import { SubscriptionEntry } from '../../../subscriber-sdk/dist/subscriptions/subscription-entry.js';
import { SubscriptionTable } from '../../../subscriber-sdk/dist/subscriptions/subscription-table.js';
import { Violation } from '../support/simulated-runtime.js';
import { amqpCanaries } from './amqp/canaries.js';
import { callCanaries } from './calls/canaries.js';
import { commandCanaries } from './commands/canaries.js';
import { kindCanaries } from './kinds/canaries.js';
import { orderCanaries } from './ordering/canaries.js';
import { dropMessages, patch } from './patch.js';
import { queueCanaries } from './queues/canaries.js';
import { searchSeeds } from './seed-search.js';
import { type Outcome, simulate, simulateAmqp, simulateChannels, simulateQueues } from './simulation.js';
import { streamCanaries } from './streams/canaries.js';
import { simulateStreams } from './streams/simulation.js';

/** A bug that is injected into the real classes to prove that a checker detects it. */
export interface Canary {
  readonly name: string;
  /** Names of the checkers that may detect the bug first. */
  readonly checkers: readonly string[];
  /** Simulation to run, or its name. The default is the simulation of live streams. */
  readonly world?: keyof typeof simulations | ((seed: number) => Promise<Outcome>);
  /** Injects the bug and returns a function that removes the bug. */
  break(): () => void;
}

export interface CanaryOutcome {
  readonly name: string;
  /** Name of the checker that detected the bug. Undefined if no expected checker did. */
  readonly caught: string | undefined;
  readonly seed: number;
  readonly failure: unknown;
}

const statusIn = (message: Uint8Array) => payload.readPayload(payload.status, message, 0);
const ignore = () => undefined;

/** Patches GAP messages so that they report altered numbers. */
const patchGap = (change: (missed: Missed) => Missed) =>
  patch(StreamMember, 'sendGap', (_self, original, [missed, isAll]) => original(change(missed as Missed), isAll));

export const canaries: readonly Canary[] = [
  {
    name: 'equal requests do not share a stream (rule 1)',
    checkers: ['provider calls', 'nothing left', 'one upstream', 'linger'],
    break: () => patch(Registry, 'find', ignore),
  },
  {
    name: 'an unanswered request is not resent (rule 3)',
    checkers: ['resend'],
    break: () => patch(Upstream, 'onTimer', (self, original) => (self.state === 'requested' ? undefined : original())),
  },
  {
    name: 'a request is resent too early (rule 3)',
    checkers: ['resend'],
    break: () => patch(Upstream, 'resendDelay', (_self, original) => (original() as number) / 3),
  },
  {
    name: 'the request window is ignored (rule 4)',
    checkers: ['request window'],
    break: () =>
      patch(Pacer, 'advance', (self, original) => {
        const counted = Reflect.get(self, 'inWindow') as number;
        Reflect.set(self, 'inWindow', counted - 1000);
        original();
        Reflect.set(self, 'inWindow', (Reflect.get(self, 'inWindow') as number) + 1000);
      }),
  },
  {
    name: 'a stuck request keeps its slot in the request window (rule 4)',
    checkers: ['request window'],
    break: () => patch(Pacer, 'review', ignore),
  },
  {
    name: 'a request counts as stuck as soon as it is resent (rule 4)',
    checkers: ['request window'],
    break: () =>
      patch(Pacer, 'review', (_self, original, [upstream, now]) => original(upstream, (now as number) + 10_000)),
  },
  {
    name: 'probing stops (rule 5)',
    checkers: ['probe'],
    break: () => patch(Prober, 'add', ignore),
  },
  {
    name: 'a restarted provider ignores a probe for an unknown subscription (rule 5)',
    checkers: ['convergence'],
    break: () =>
      patch(ProviderSession, 'receiveRequest', (self, original, args) => {
        const [type, batch, at] = args as [number, Uint8Array, number];
        const known = self.subscriptions.has(readU32(batch, at + OFFSET.line));
        return type === Type.PROBE && !known ? undefined : original(...args);
      }),
  },
  {
    name: 'streams are not resubscribed when their provider returns (rule 6)',
    checkers: ['one upstream', 'convergence'],
    break: () => patch(Registry, 'providerUp', ignore),
  },
  {
    name: 'a new generation starts without a STATUS message (rule 7)',
    checkers: ['generations', 'convergence'],
    break: () => dropMessages(Type.STATUS, (message) => statusIn(message).reason === 'new generation'),
  },
  {
    name: 'a stale stream is not reported (rule 7)',
    checkers: ['generations'],
    break: () => dropMessages(Type.STATUS, (message) => statusIn(message).state === 'stale'),
  },
  {
    name: 'responses of an older generation are delivered (rule 7)',
    checkers: ['own answers', 'generations', 'arrivals', 'probe'],
    break: () =>
      patch(ProviderMessages, 'find', (_self, original, args) => {
        const [peer, batch, at] = args as [Peer, Uint8Array, number];
        const stream = peer.core.lines.get(readU32(batch, at + OFFSET.line));
        const upstream = stream instanceof Stream ? stream.upstreamOf(peer.provider as Provider) : undefined;
        return upstream ?? original(...args);
      }),
  },
  {
    name: 'linger is ignored (rule 8)',
    checkers: ['linger'],
    break: () =>
      patch(Stream, 'leave', (self, original, args) => {
        original(...args);
        if (self.members === 0) self.close();
      }),
  },
  {
    name: 'linger never ends (rule 8)',
    checkers: ['linger'],
    break: () => patch(Stream, 'onTimer', ignore),
  },
  {
    name: 'no CANCEL goes upstream (rule 8)',
    checkers: ['provider calls', 'nothing left'],
    break: () => patch(Upstream, 'close', (_self, original) => original(false)),
  },
  {
    name: 'the handler is called after unsubscribe (rule 8)',
    checkers: ['silence'],
    break: () => patch(Delivery, 'stop', ignore),
  },
  {
    name: 'retained responses are delivered as live responses (rule 9)',
    checkers: ['sequences', 'snapshots'],
    break: () =>
      patch(SnapshotQueue, 'sendRetained', (self, _original, [message]) =>
        (Reflect.get(self, 'session') as Session).sendData(message as Uint8Array, 0, (message as Uint8Array).length, 1),
      ),
  },
  {
    name: 'a snapshot is incomplete (rule 9)',
    checkers: ['snapshots'],
    break: () => {
      let count = 0;
      return patch(HistoryReader, 'peek', (self, original, args) => {
        if (original(...args) !== undefined && ++count % 5 === 0) self.advance();
        return original(...args);
      });
    },
  },
  {
    name: 'the end of a snapshot is not sent (rule 9)',
    checkers: ['snapshots'],
    break: () =>
      patch(Session, 'sendEncoded', (_self, original, args) => {
        const [message] = args as [Uint8Array];
        return (message[OFFSET.flags]! & Flag.SNAPSHOT_END) !== 0 ? undefined : original(...args);
      }),
  },
  {
    name: 'a truncated history is not reported (rule 9)',
    checkers: ['sequences'],
    break: () =>
      patch(Stream, 'answer', (self, original, args) => {
        if (self.history !== undefined) Reflect.set(self.history, 'dropped', 0);
        return original(...args);
      }),
  },
  {
    name: 'an END is not forwarded (rule 10)',
    checkers: ['ends', 'convergence'],
    break: () => patch(StreamMember, 'sendEnd', ignore),
  },
  {
    name: 'subscriptions are not restored after a reconnect (rule 11)',
    checkers: ['convergence'],
    break: () =>
      patch(SubscriptionTable, 'open', (self, _original, [session, window]) =>
        Object.assign(self, { session, window }),
      ),
  },
  {
    name: 'lost batches go unnoticed (rule 11)',
    checkers: ['damage', 'convergence', 'losses'],
    break: () =>
      patch(Session, 'receiveOwn', (_self, original, args) =>
        args[2] === Type.HEARTBEAT ? undefined : original(...args),
      ),
  },
  {
    name: 'a closed session leaves its subscribers in the lanes (rule 12)',
    checkers: ['nothing left'],
    break: () => patch(Peer, 'close', (self) => self.outbox.close()),
  },
  {
    name: 'a filter is sent upstream (rule 14)',
    checkers: ['options stay'],
    break: () =>
      patch(Subscriptions, 'enterStream', (_self, original, args) => {
        const { fields } = args[0] as { fields: { key: string; filter: string } };
        fields.key += fields.filter;
        return original(...args);
      }),
  },
  {
    name: 'an outbox has no size limit (Flow)',
    checkers: ['flow'],
    break: () => patch(Outbox, 'freeSpace', () => true),
  },
  {
    name: 'dropped responses are not reported (Flow)',
    checkers: ['sequences', 'losses'],
    break: () => patch(StreamMember, 'sendGap', ignore),
  },
  {
    name: 'a GAP counts one too many (Flow)',
    checkers: ['sequences'],
    break: () => patchGap(({ count, ...where }) => ({ count: count + 1, ...where })),
  },
  {
    name: 'a GAP undercounts the dropped responses (Flow)',
    checkers: ['sequences'],
    break: () =>
      patch(GapEntry, 'add', (self, original, args) => (self.missed.count === 0 ? original(...args) : undefined)),
  },
  {
    name: 'a GAP reports the wrong sequence range (Flow)',
    checkers: ['sequences'],
    break: () => patchGap(({ count, first, last }) => ({ count, first: first + 1, last: last + 1 })),
  },
  {
    name: 'a response is both reported in a GAP and delivered (Flow)',
    checkers: ['sequences', 'snapshots'],
    break: () =>
      patch(Outbox, 'drop', (self, original, args) => {
        const entries = Reflect.get(self, 'entries') as OutboxEntry[];
        const { member, buffer, start, end, count } = entries[args[0] as number]!;
        original(...args);
        if (!member.left) (Reflect.get(self, 'session') as Session).sendData(buffer, start, end, count);
      }),
  },
  {
    name: 'conflation keeps the oldest instead of the newest (Flow)',
    checkers: ['sequences'],
    break: () =>
      patch(Outbox, 'queueLatest', (self, original, args) => {
        const [member, buffer, at] = args as [StreamMember, Uint8Array, number];
        const waiting = Reflect.get(self, 'latest') as Map<StreamMember, Map<string, unknown>> | undefined;
        return waiting?.get(member)?.has(messageKey(buffer, at)) ? undefined : original(...args);
      }),
  },
  {
    name: 'a conflated response is never delivered (Flow)',
    checkers: ['sequences'],
    break: () => patch(SpecialLane, 'onTimer', ignore),
  },
  {
    name: 'some responses go to two members of a group (Flow)',
    checkers: ['sequences'],
    break: () => {
      let count = 0;
      return patch(SpecialLane, 'deliver', (self, original, args) => {
        original(...args);
        if (self.options.returnHandler === 'group' && ++count % 5 === 0) original(...args);
      });
    },
  },
  {
    name: 'some responses go to no member of a group (Flow)',
    checkers: ['sequences'],
    break: () => {
      let count = 0;
      return patch(SpecialLane, 'deliver', (self, original, args) =>
        self.options.returnHandler === 'group' && ++count % 5 === 0 ? undefined : original(...args),
      );
    },
  },
  {
    name: 'some credit is never returned (Flow)',
    checkers: ['flow', 'convergence'],
    break: () => patch(Session, 'consume', (_self, original, [bytes]) => original((bytes as number) - 20)),
  },
  {
    name: 'work deferred to a later time slice never runs (Flow)',
    checkers: ['sequences', 'probe', 'convergence'],
    break: () => patch(Turns, 'onTimer', ignore),
  },
  {
    name: 'a response held back by conflation counts as delivered (rule 11)',
    checkers: ['losses', 'sequences'],
    break: () => patch(SpecialLane, 'findPosition', (self) => self.stream.sequence),
  },
  {
    name: 'the same loss is reported repeatedly (rule 11)',
    checkers: ['losses', 'sequences', 'snapshots'],
    break: () => patch(SubscriptionEntry, 'moveTo', ignore),
  },
  {
    name: 'filtered responses count as lost (rule 11)',
    checkers: ['losses'],
    break: () => patch(DeliveryCounter, 'since', (self, _original, args) => self.count - Number(args[0]) + 1),
  },
  {
    name: 'a loss is not reported (rule 11)',
    checkers: ['losses'],
    break: () => patch(SubscriptionEntry, 'lacks', ignore),
  },
  {
    name: 'a loss is reported twice to a subscription (rule 11)',
    checkers: ['losses', 'sequences'],
    break: () =>
      patch(SubscriptionEntry, 'gap', (_self, original, args) => {
        original(...args);
        return original(...args);
      }),
  },
  {
    name: 'new credit does not drain the outbox (Flow)',
    checkers: ['flow'],
    break: () => patch(Outbox, 'drain', ignore),
  },
  {
    name: 'a graceful shutdown does not wait for work in flight (Stop)',
    checkers: ['stops'],
    break: () => patch(Drain, 'isBusy', () => false),
  },
  {
    name: 'a graceful shutdown sends BYE to subscribers while providers still send (Stop)',
    checkers: ['stops'],
    break: () => patch(Drain, 'dismiss', () => false),
  },
  {
    name: 'a role allows every service code (Access)',
    checkers: ['access'],
    break: () => patch(AccessRole, 'allowsAll', () => true),
  },
  {
    name: 'the filter of a role is ignored (Access)',
    checkers: ['access', 'sequences'],
    break: () => patch(ClientAdmission, 'filter', (_self, original, [peer, text]) => original(peer, text, '')),
  },
  {
    name: 'a session outlives its token (Access)',
    checkers: ['access'],
    break: () => patch(LivePrincipal, 'onTimer', ignore),
  },
  ...queueCanaries,
  ...amqpCanaries,
  ...streamCanaries,
  ...kindCanaries,
  ...callCanaries,
  ...commandCanaries,
  ...orderCanaries,
];

const simulations = {
  live: simulate,
  queues: simulateQueues,
  amqp: simulateAmqp,
  channels: simulateChannels,
  streams: simulateStreams,
};

/** Maximum number of seeds to try per canary. */
const SEEDS = 150;

export async function runCanary({ name, checkers, world = 'live', break: breakIt }: Canary): Promise<CanaryOutcome> {
  const restore = breakIt();
  try {
    let failure: unknown;
    const seed = await searchSeeds(name, SEEDS, async (seed) => {
      ({ failure } = await (typeof world === 'string' ? simulations[world] : world)(seed));
      return failure !== undefined;
    });
    const caught = failure instanceof Violation && checkers.includes(failure.checker) ? failure.checker : undefined;
    return { name, caught, seed: seed ?? SEEDS, failure };
  } finally {
    restore();
  }
}

export async function* runCanaries(selected = canaries): AsyncGenerator<CanaryOutcome> {
  for (const canary of selected) yield await runCanary(canary);
}
