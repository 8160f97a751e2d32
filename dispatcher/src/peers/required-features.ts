// A client needs a feature only to send what that feature governs (PROTOCOL.md M-104).
import {
  type Feature,
  Flag,
  NO_LINE,
  OFFSET,
  payload,
  readU32,
  readU53,
  type Session,
  Type,
  Withdrawal,
} from '@trunkline/proto/internal';

type Test = (batch: Uint8Array, at: number) => boolean;

interface Requirement {
  readonly type: number;
  /** Names the type, field or flag in the error. */
  readonly what: string;
  /** Any of these features suffices. The error names the first. */
  readonly features: readonly Feature[];
  readonly applies: Test;
}

/** Tests whether a field is set. A payload that cannot be decoded is left to the handler of its message type. */
function field<Fields>(kind: payload.Readable<Fields>, name: keyof Fields): Test {
  return (batch, at) => {
    try {
      const value = payload.readPayload(kind, batch, at)[name];
      return value instanceof Uint8Array ? value.length > 0 : Boolean(value);
    } catch {
      return false;
    }
  };
}

const flag =
  (bit: number): Test =>
  (batch, at) =>
    (batch[at + OFFSET.flags]! & bit) !== 0;
const always: Test = () => true;
const isStop: Test = (batch, at) => readU53(batch, at + OFFSET.sequence) === Withdrawal.STOP;
const hasLine: Test = (batch, at) => readU32(batch, at + OFFSET.line) !== NO_LINE;

const row = (type: number, what: string, applies: Test, ...features: Feature[]): Requirement => ({
  type,
  what,
  features,
  applies,
});

export const REQUIREMENTS: readonly Requirement[] = [
  row(Type.REQUEST, 'the field command', field(payload.request, 'command'), 'commands'),
  row(Type.REQUEST, 'the field origin', field(payload.request, 'origin'), 'commands'),
  row(Type.REQUEST, 'the field execution', field(payload.request, 'execution'), 'callers', 'commands'),
  row(Type.REQUEST, 'the field call', field(payload.request, 'call'), 'calls'),
  row(Type.REQUEST, 'the field removals', field(payload.request, 'removals'), 'tables'),
  row(Type.REQUEST, 'the field concurrency', field(payload.request, 'concurrency'), 'recall'),
  row(Type.REQUEST, 'the field selector', field(payload.request, 'selector'), 'selector'),
  row(Type.REQUEST, 'the field reports_ends', field(payload.request, 'reportsEnds'), 'late'),
  row(Type.FLOW, 'FLOW', always, 'flow'),
  row(Type.DETACH, 'DETACH', always, 'detach'),
  row(Type.SYNC, 'SYNC for a request', hasLine, 'callers'),
  row(Type.IDLE, 'IDLE', always, 'idle'),
  row(Type.SKIP, 'SKIP', always, 'skip'),
  row(Type.FLUSH, 'FLUSH', always, 'queries'),
  row(Type.PARSED, 'PARSED', always, 'queries'),
  row(Type.INVALIDATE, 'INVALIDATE', always, 'queries'),
  row(Type.ROUTES, 'ROUTES', always, 'relay'),
  row(Type.RENEW, 'RENEW', always, 'renew'),
  row(Type.OFFER, 'the field declared', field(payload.offer, 'declared'), 'declared'),
  row(Type.WITHDRAW, 'WITHDRAW with sequence 1', isStop, 'stop'),
  row(Type.RESPONSE, 'the end-of-keys marker', flag(Flag.SNAPSHOT_END), 'keys'),
  row(Type.STATUS, 'STATUS', always, 'source'),
  row(Type.GAP, 'GAP', always, 'source'),
  row(Type.LOAD, 'LOAD', always, 'load'),
  row(Type.PUSH, 'PUSH', always, 'push'),
  row(Type.PUBLISH, 'the flag ID', flag(Flag.ID), 'ids'),
  row(Type.NACK, 'the field permanent', field(payload.settle, 'permanent'), 'permanent'),
  row(Type.EXTEND, 'the field hand_back', field(payload.settle, 'handBack'), 'recall'),
];

/** Sessions that share their list of features share the result too. */
const byList = new WeakMap<readonly Feature[], MissingFeatures | undefined>();

/** The requirements that a session does not meet. */
export class MissingFeatures {
  private readonly byType: (Requirement[] | undefined)[] = [];

  private constructor(unmet: readonly Requirement[]) {
    for (const each of unmet) this.byType[each.type] = [...(this.byType[each.type] ?? []), each];
  }

  /** Returns undefined for a session that may send everything, whose messages then need no check. */
  static of({ peerFeatures }: Session): MissingFeatures | undefined {
    if (!byList.has(peerFeatures)) {
      const unmet = REQUIREMENTS.filter(({ features }) => !features.some((each) => peerFeatures.includes(each)));
      byList.set(peerFeatures, unmet.length === 0 ? undefined : new MissingFeatures(unmet));
    }
    return byList.get(peerFeatures);
  }

  /** Returns the error text if one of these messages, which have the same type, needs a missing feature. */
  findUse(batch: Uint8Array, start: number, end: number): string | undefined {
    const unmet = this.byType[batch[start + OFFSET.type]!];
    if (unmet === undefined) return undefined;
    for (let at = start; at < end; at += readU32(batch, at)) {
      for (const { what, features, applies } of unmet) {
        if (applies(batch, at)) return `${what} needs the feature "${features[0]}": list it in the handshake`;
      }
    }
    return undefined;
  }
}
