// The attributes that record where a dead letter came from. When a dead letter fails again in its dead letter queue,
// its earlier attributes move into `deadHistory`, from which a redrive restores them.
import { type Attributes, OFFSET } from '@trunkline/proto/internal';
import { isAmqpForm, metaOf, type NativeReader, REDRIVEN, withAttributes } from '../storage/stored-message.js';

/** Maximum number of earlier failures in `deadHistory`. */
const MAX_HISTORY = 16;
/** Maximum length of a reason in `deadHistory`, in characters. The metadata of a message has a size limit. */
const MAX_EARLIER_REASON = 200;

/** Copies the stored message at offset `at` with changed attributes. An undefined value removes an attribute. */
export type AttributeWriter = (bytes: Uint8Array, at: number, changes: Partial<Attributes>) => Uint8Array;

/** Access to the messages in the AMQP format, which the queue engine cannot decode. */
export interface AmqpFormat {
  readonly readNative: NativeReader | undefined;
  readonly writeAmqp: AttributeWriter | undefined;
}

/** Copies a message in its own format, so that an AMQP message keeps the properties that have no native form. */
function changedCopy(
  { readNative, writeAmqp }: AmqpFormat,
  bytes: Uint8Array,
  at: number,
  changesOf: (attrs: Attributes) => Partial<Attributes>,
): Uint8Array {
  if (!isAmqpForm(bytes, at) || readNative === undefined)
    return withAttributes(bytes, at, changesOf(metaOf(bytes, at)?.attrs ?? {}));
  const native = readNative(bytes, at);
  const changes = changesOf(metaOf(native, 0)?.attrs ?? {});
  return writeAmqp?.(bytes, at, changes) ?? withAttributes(native, 0, changes);
}

export interface Death {
  readonly deadReason: string;
  readonly deadOrigin: number;
  /** See `originId`. Missing in the dead letters of releases up to 1.0.0. */
  readonly deadOriginId: string | undefined;
  readonly deadGroup: string;
  readonly deadSequence: number;
  readonly deadCount: number;
}

/** Reads a failure from attributes or from an entry of `deadHistory`, either of which a publisher may have set. */
function deathOf(fields: unknown): Death | undefined {
  const { deadReason, deadOrigin, deadOriginId, deadGroup, deadSequence, deadCount } = (fields ??
    {}) as Partial<Attributes>;
  if (typeof deadOrigin !== 'number' || typeof deadGroup !== 'string') return undefined;
  return {
    deadReason: typeof deadReason === 'string' ? deadReason.slice(0, MAX_EARLIER_REASON).toWellFormed() : '',
    deadOrigin,
    deadOriginId: typeof deadOriginId === 'string' ? deadOriginId.slice(0, 32).toWellFormed() : undefined,
    deadGroup: deadGroup.toWellFormed(),
    deadSequence: typeof deadSequence === 'number' ? deadSequence : 0,
    deadCount: typeof deadCount === 'number' ? deadCount : 0,
  };
}

/** Returns the earlier failures of a dead letter, newest first. */
function historyOf({ deadHistory }: Attributes): Death[] {
  if (typeof deadHistory !== 'string') return [];
  try {
    return (JSON.parse(deadHistory) as unknown[]).flatMap((entry) => deathOf(entry) ?? []);
  } catch {
    return [];
  }
}

const encodeHistory = (history: readonly Death[]): string | undefined =>
  history.length === 0 ? undefined : JSON.stringify(history.slice(0, MAX_HISTORY));

/** Copies a message for its dead letter queue. */
export function deadCopy(format: AmqpFormat, bytes: Uint8Array, at: number, death: Death): Uint8Array {
  return changedCopy(format, bytes, at, (attrs) => {
    const previous = deathOf(attrs);
    const history = previous === undefined ? [] : [previous, ...historyOf(attrs)];
    // A message that an application has published to a queue again starts a new path from that queue.
    const earlier = history.slice(history.findLastIndex(({ deadOrigin }) => deadOrigin === death.deadOrigin) + 1);
    return { ...death, deadHistory: encodeHistory(earlier) };
  });
}

const NO_DEATH = {
  deadReason: undefined,
  deadOrigin: undefined,
  deadOriginId: undefined,
  deadGroup: undefined,
  deadSequence: undefined,
  deadCount: undefined,
};

/** Copies a message without the record of its failures, for all consumer groups of another queue. */
export function movedCopy(format: AmqpFormat, bytes: Uint8Array, at: number): Uint8Array {
  return changedCopy(format, bytes, at, () => ({ ...NO_DEATH, deadHistory: undefined, redriveGroup: undefined }));
}

/** Copies a dead letter as it was before its last failure, for delivery to one consumer group of its original queue. */
export function redrivenCopy(format: AmqpFormat, bytes: Uint8Array, at: number, group: string): Uint8Array {
  const message = changedCopy(format, bytes, at, (attrs) => {
    const [previous, ...earlier] = historyOf(attrs);
    return {
      ...NO_DEATH,
      ...previous,
      deadHistory: encodeHistory(earlier),
      redriveGroup: group,
    };
  });
  message[OFFSET.flags] = message[OFFSET.flags]! | REDRIVEN;
  return message;
}
