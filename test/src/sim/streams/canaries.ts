import { LoadPhase, OFFSET, payload, Type } from '@trunkline/proto/internal';
import { AccessRole } from '../../../../dispatcher/dist/access/role.js';
import { Relay } from '../../../../dispatcher/dist/protocol/relay/relay.js';
import { AnswerLog } from '../../../../dispatcher/dist/streams/answers/answer-log.js';
import { NextRuns } from '../../../../dispatcher/dist/streams/answers/next-run.js';
import { KeyRemovals } from '../../../../dispatcher/dist/streams/delivery/key-removals.js';
import { StreamMember } from '../../../../dispatcher/dist/streams/delivery/member.js';
import { VisibleKeys } from '../../../../dispatcher/dist/streams/delivery/visible-keys.js';
import { Leftovers } from '../../../../dispatcher/dist/streams/linger.js';
import { Completeness } from '../../../../dispatcher/dist/streams/retained/completeness.js';
import { History } from '../../../../dispatcher/dist/streams/retained/history.js';
import { Load } from '../../../../dispatcher/dist/streams/retained/load.js';
import { OutdatedKeys } from '../../../../dispatcher/dist/streams/retained/outdated-keys.js';
import { Recovery } from '../../../../dispatcher/dist/streams/status/recovery.js';
import { StateWait } from '../../../../dispatcher/dist/streams/status/state-wait.js';
import { streamOf } from '../../../../dispatcher/dist/streams/status/upstream-events.js';
import { Stream } from '../../../../dispatcher/dist/streams/stream.js';
import { ProviderSubscription } from '../../../../publisher-sdk/dist/provider-subscription.js';
import { SubscriptionEntry } from '../../../../subscriber-sdk/dist/subscriptions/subscription-entry.js';
import type { Canary } from '../canaries.js';
import { dropMessages, patch } from '../patch.js';
import { TRADES } from './market/scenario.js';
import type { Guarantee } from './model.js';
import { CODES } from './stage.js';

const ignore = () => undefined;

const canary = (guarantee: Guarantee, name: string, breakIt: Canary['break']): Canary => ({
  name: `${name} (${guarantee})`,
  checkers: [guarantee],
  world: 'streams',
  break: breakIt,
});

const dropSilently = (code: number) => () =>
  patch(ProviderSubscription, 'sendUnderPressure', (self, original, args) => self.code !== code && original(...args));

/** Makes some streams of trades send each gap this many times to their connected subscribers. */
const repeatGaps = (times: number, select = (_stream: Stream) => true) =>
  patch(StreamMember, 'sendControl', (self, original, [message]) => {
    const isGap = self.code === TRADES && (message as Uint8Array)[OFFSET.type] === Type.GAP;
    for (let count = isGap && select(self.lane.stream) ? times : 1; count > 0; count--) original(message);
  });

const silentForTrades = (self: SubscriptionEntry, original: () => unknown) => self.code !== TRADES && original();

/** Withholds some of the gaps that follow ACCEPTED. Only those of resuming subscribers have a range. */
const dropOpeningGaps = (select: (gap: payload.Gap) => boolean) =>
  patch(StreamMember, 'sendAnswer', (_self, original, args) => {
    const [{ type }, body] = args as [{ type: number }, { bytes: Uint8Array }];
    return type === Type.GAP && select(payload.gap.decode(body.bytes)) ? undefined : original(...args);
  });

/** Bugs that break the stream guarantees. Those that start with "every" prove that the model accepts no excuses. */
export const streamCanaries: readonly Canary[] = [
  canary('answers', 'a late subscriber misses the first row of an answer', () =>
    patch(AnswerLog, 'read', (self, original, [after]) => original(Math.max(after as number, self.dropped + 1))),
  ),
  canary('answers', 'a gap does not fail an answer', () =>
    patch(SubscriptionEntry, 'gap', (self, _original, [gap]) => self.input.gap(gap as payload.Gap)),
  ),
  canary('answers', 'every answer ends with an error', () =>
    patch(SubscriptionEntry, 'begin', (_self, original, [accepted]) => {
      const { answer } = accepted as payload.KeyedAccepted;
      return original(answer ? { ...(accepted as object), partial: true } : accepted);
    }),
  ),
  canary('tables', 'filtered subscribers receive no tombstones', () => patch(KeyRemovals, 'delete', ignore)),
  canary('tables', 'a value that leaves the filter stays despite the option removals', () =>
    patch(KeyRemovals, 'leaving', () => []),
  ),
  canary('tables', 'a key that a restarted provider omits stays', () =>
    patch(OutdatedKeys, 'onTimer', (self) => (Reflect.get(self, 'stream') as Stream).completeness?.review()),
  ),
  canary('tables', 'every snapshot of a table comes with a gap', () =>
    patch(History, 'add', (self, original, args) => {
      if (self.keep.mode === 'lastPerKey' && self.keep.max > 10) self.markIncomplete(1);
      return original(...args);
    }),
  ),
  canary('tables', 'a table is live as soon as a provider has accepted', () =>
    patch(Load, 'start', (self, original) => {
      original();
      const { completeness } = streamOf(self.upstream);
      if (self.upstream.provider.relay === undefined) completeness!.report(self.upstream, LoadPhase.COMPLETE);
    }),
  ),
  canary('tables', 'a busy provider drops the responses of a table silently', dropSilently(CODES.table)),
  canary('answers', 'a busy provider drops the rows of an answer silently', dropSilently(CODES.answer)),
  canary('tables', 'a gap leaves the retained keys as they are', () =>
    patch(Completeness, 'lost', (_self, _original, [, report]) => (report as () => void)()),
  ),
  canary('answers', 'callers keep joining a hung call', () =>
    patch(NextRuns, 'choose', (_self, _choose, args) => args.at(-1)),
  ),
  canary('tables', 'a live table ignores gaps', () =>
    patch(SubscriptionEntry, 'gap', (self, original, args) => (self.isTable ? undefined : original(...args))),
  ),
  canary('live', 'subscribers are not told that a stream is stale', () =>
    dropMessages(Type.STATUS, (message) => new TextDecoder().decode(message).includes('stale')),
  ),
  canary('live', 'a relay ignores changes of status', () => patch(Relay, 'status', ignore)),
  canary('forbidden', 'the filter of a role is not applied', () => patch(AccessRole, 'filterFor', () => '')),
  canary('forbidden', 'a tombstone is judged by its own fields', () =>
    patch(VisibleKeys, 'tombstone', (_self, original, [buffer, at, visibility, isMatch]) =>
      original(buffer, at, isMatch ? 'shown' : visibility, isMatch),
    ),
  ),
  canary('departed', 'lingering streams do not yield to active clients', () =>
    patch(Leftovers, 'closeStreams', ignore),
  ),
  canary('departed', 'a lingering stream never closes', () => patch(Stream, 'onTimer', ignore)),
  // The searches for the following bugs start among the seeds with `failoverAfter` (fixtures/first-seeds.json).
  canary('events', 'connected subscribers get no gap for a new run', () => repeatGaps(0)),
  canary('events', 'resuming subscribers get no gap for a new run', () => {
    // A client that is not resumed reports the gap itself if the dispatcher's message does not come.
    const restores = [dropOpeningGaps(({ last }) => last > 0), patch(SubscriptionEntry, 'reportGap', silentForTrades)];
    return () => {
      for (const restore of restores) restore();
    };
  }),
  canary('events', 'the snapshot of a ring hides a hole', () => dropOpeningGaps(({ last }) => last === 0)),
  canary('events', 'a relay does not pass on the gap of a new run', () =>
    repeatGaps(0, ({ service }) => service.definition.serves === undefined),
  ),
  canary('events', 'a node does not pass on the gap of a new run', () =>
    repeatGaps(0, (stream) => stream.isNumberedElsewhere),
  ),
  canary('events', 'every gap in events is sent twice', () => repeatGaps(2)),
  canary('events', 'every ring that has had a hole keeps reporting it', () =>
    patch(Stream, 'ensureContinuity', (self, original) => {
      if (self.code === TRADES && self.continuity.lostUpTo > 0)
        Object.defineProperty(self.history ?? {}, 'isShortened', { value: true });
      return original();
    }),
  ),
  canary('events', 'a stream of events does not get a second run', () =>
    patch(Stream, 'assign', (self, original, args) =>
      self.code === TRADES && self.hasBegun ? undefined : original(...args),
    ),
  ),
  canary('live', 'a frozen feed is live again after each move', () => patch(Recovery, 'isSilent', () => false)),
  canary('live', 'an old quote is live as soon as the standby has accepted', () =>
    patch(Completeness, 'ensureWait', (self) => new StateWait(Reflect.get(self, 'stream'))),
  ),
  canary('live', 'the heartbeats of a feed that was frozen do not end its silence', () =>
    patch(Recovery, 'reportedLive', ignore),
  ),
];
