import {
  type AttributeValue,
  DataMessage,
  markedJson,
  OFFSET,
  readU32,
  readU53,
  shown,
} from '@trunkline/proto/internal';
import type { VirtualHostRight } from '../../access/role.js';
import { hex } from '../../core/hex.js';
import { sleep } from '../../core/waiting.js';
import { maxAdminCode } from '../../options/dead-letter-codes.js';
import { maxCode } from '../../options/units.js';
import type { Group, MessageFilter, Queue } from '../../queues/index.js';
import { ReadWindow } from '../../queues/storage/read-window.js';
import { nativeCopy, storedAt } from '../../queues/storage/stored-message.js';
import { danglingReferences } from '../../routing/plan/reference-effects.js';
import type { AdminContext } from '../context.js';
import { type Fields, type Inputs, instanceInput, invalid } from '../input.js';
import { type Action, unfiltered } from '../operation.js';
import { isFilter } from '../words.js';
import { declareQueue } from './declare-queue.js';
import { checkFullPurge, purgeMatching, purgeMatchingInputs } from './purge-matching.js';
import { prioritiesOf, queueOf } from './queue-lookup.js';
import { isOpening, redriveInputs, redriveToInputs, runRedrive } from './redrive.js';
import { checkAmqpQueue, checkDeadLetterSources, roleFilterOf } from './restrictions.js';

/** Maximum number of messages returned by one `peek`. */
const MAX_PEEK = 1000;
/** Maximum total size of the messages returned by one `peek`, in bytes. */
const PEEK_BYTES = 1024 * 1024;
/**
 * Number of messages that `peek` examines before it yields to the event loop. A role's filter can exclude many messages
 * in a row.
 */
const MAX_EXAMINED = 1024;
/** Size of the messages after which a `peek` with `until` returns, so that a long search proceeds in steps. */
const STEP_BYTES = 4 * 1024 * 1024;
/** Number of bytes shown from the start of a message body that is too large to return in full. */
const LONG_BYTES = 1024;

const code = {
  code: {
    description: 'Service code of the queue.',
    type: 'integer',
    minimum: 1,
    maximum: maxAdminCode,
    required: true,
  },
} as const satisfies Inputs;
const group = { group: { description: 'Name of the consumer group.' } } as const satisfies Inputs;

/** Creates actions that require the given permission if an AMQP client has declared the queue. */
const actionsWith =
  (amqpRight: VirtualHostRight) =>
  (summary: string, inputs: Inputs, run: Action['run']): Action => ({
    right: 'queues',
    at: 'queue',
    summary,
    inputs: { ...code, ...instanceInput, ...inputs },
    async run(dispatcher, fields, actor) {
      checkAmqpQueue(dispatcher, actor, fields.code as number, amqpRight);
      checkInstance(dispatcher, fields, inputs === group);
      return run(dispatcher, fields, actor);
    },
  });
const configuring = actionsWith('configure');
const reading = actionsWith('read');

const declaration = {
  code: { ...code.code, maximum: maxCode },
  name: { description: 'Display name of the queue. Defaults to the service code.', type: 'string', maxLength: 128 },
  options: { description: 'Queue options, in the format of the configuration file.', default: {} },
  discard: { description: 'Apply the options even if they delete stored messages.', type: 'boolean', default: false },
} as const;

/** Admin actions on queues, keyed by the value of the request's `do` field. */
export const queueActions: Readonly<Record<string, Action>> = {
  declareQueue: configuring(
    'Declares a queue that survives restarts, or replaces the name and options of an existing queue.',
    {
      ...declaration,
      dryRun: { description: 'Only report the effects, like planQueue.', type: 'boolean', default: false },
    },
    declareQueue,
  ),
  planQueue: configuring(
    'Reports the effects of declareQueue without applying them.',
    declaration,
    (dispatcher, fields, actor) => declareQueue(dispatcher, { ...fields, dryRun: true }, actor),
  ),
  deleteQueue: unfiltered(
    configuring(
      'Deletes a queue that is not in the configuration, together with its automatic dead letter queue.',
      {},
      async (dispatcher, fields, actor) => {
        const { queues, reloader } = dispatcher;
        checkDeadLetterSources(dispatcher, actor, fields.code as number);
        const effects = danglingReferences(fields.code as number, queues);
        const deleted = await queues.delete(fields.code as number);
        reloader.logEffects(effects);
        return { deleted, ...(effects.length > 0 && { effects }) };
      },
    ),
  ),
  purge: unfiltered({
    ...reading('Deletes all messages in a queue.', {}, async (dispatcher, fields) => {
      const purged = prioritiesOf(dispatcher, fields).reduce((sum, queue) => sum + queue.purge(), 0);
      await dispatcher.queues.committer.flushed();
      return { purged };
    }),
    check: checkFullPurge,
  }),
  purgeMatching: {
    ...reading(
      'Deletes the messages that match a filter, except those stored later.',
      purgeMatchingInputs,
      purgeMatching,
    ),
    isOpening: ({ scan }) => scan === '',
  },
  remove: reading(
    'Deletes one message from a queue.',
    {
      sequence: {
        description: 'Sequence number of the message.',
        type: 'integer',
        minimum: 1,
        maximum: Number.MAX_SAFE_INTEGER,
        required: true,
      },
    },
    async (dispatcher, fields, actor) => {
      const [queue, sequence] = [queueOf(dispatcher, fields), fields.sequence as number];
      const filter = roleFilterOf(dispatcher, actor);
      const isVisible = filter === undefined || (await matches(queue, sequence, filter));
      if (isVisible) queue.noteDeleting('an operator removed them', sequence, sequence);
      const removed = isVisible && queue.remove(sequence);
      await dispatcher.queues.committer.flushed();
      return { removed };
    },
  ),
  redeliver: unfiltered(
    reading(
      'Redelivers the unacknowledged messages and delayed retries of a consumer group immediately.',
      group,
      async (dispatcher, fields) => {
        const { name } = groupOf(dispatcher, fields);
        const groups = prioritiesOf(dispatcher, fields).flatMap((queue) => queue.groups.get(name) ?? []);
        return { redelivered: groups.reduce((sum, each) => sum + each.redeliver(), 0) };
      },
    ),
  ),
  redrive: {
    ...reading(
      'Moves dead letters back to their original queues, for the consumer groups that failed them.',
      redriveInputs,
      runRedrive,
    ),
    isOpening,
  },
  redriveTo: {
    ...reading('Moves dead letters or parked messages to a given queue.', redriveToInputs, runRedrive),
    isOpening,
  },
  pauseGroup: configuring(
    'Pauses delivery to a consumer group. The group stays paused across restarts.',
    group,
    (dispatcher, fields) => pause(dispatcher, fields, true),
  ),
  resumeGroup: configuring('Resumes delivery to a paused consumer group.', group, (dispatcher, fields) =>
    pause(dispatcher, fields, false),
  ),
  deleteGroup: unfiltered(
    configuring('Deletes a consumer group and its position in the queue.', group, async (dispatcher, fields) => {
      const { queue, name } = groupOf(dispatcher, fields);
      return { deleted: await dispatcher.queues.deleteGroup(queue, name) };
    }),
  ),
  peek: reading(
    'Returns messages from a queue without consuming them.',
    {
      after: {
        description: 'Start after this sequence number.',
        type: 'integer',
        minimum: 0,
        maximum: Number.MAX_SAFE_INTEGER,
        default: 0,
      },
      limit: {
        description: 'Maximum number of messages to return.',
        type: 'integer',
        minimum: 1,
        maximum: MAX_PEEK,
        default: 10,
      },
      until: {
        description:
          'Stop at this sequence number, or earlier, and return "next" as the value of "after" with which to continue.',
        type: 'integer',
        minimum: 0,
        maximum: Number.MAX_SAFE_INTEGER,
      },
      find: {
        description:
          'Return only messages that match this filter, or contain this text in their body, ID, key, tag or attributes.',
        type: 'string',
        default: '',
      },
      exact: {
        description: 'Return integers above 2^53-1 as JSON numbers instead of strings.',
        type: 'boolean',
        default: false,
      },
      verbatim: {
        description: 'Return JSON bodies exactly as published, and attributes in a form that preserves their type.',
        type: 'boolean',
        default: false,
      },
    },
    async (dispatcher, fields, actor) => {
      const { after, limit, until, find } = fields as { after: number; limit: number; until?: number; find: string };
      const form = fields.verbatim === true ? 'verbatim' : fields.exact === true ? 'exact' : 'plain';
      const [expression, text] = isFilter(find) ? [find, ''] : ['', find.trim().toLowerCase()];
      const filter = roleFilterOf(dispatcher, actor, expression);
      const page = await peek(queueOf(dispatcher, fields), { after, until, limit, form, filter, text });
      return until === undefined ? { items: page.items } : page;
    },
  ),
};

/** @throws TrunklineError PARAMS_INVALID if the request is meant for an earlier queue or group. */
function checkInstance(dispatcher: AdminContext, fields: Fields, isOfGroup: boolean): void {
  if (fields.instance === undefined) return;
  const object = isOfGroup ? groupOf(dispatcher, fields) : queueOf(dispatcher, fields);
  if (dispatcher.core.instances.allows(object, fields.instance)) return;
  const name = `${isOfGroup ? `group ${shown(fields.group)} of ` : ''}queue ${String(fields.code)}`;
  invalid(`${name} has been replaced, or its dispatcher has restarted: read it again`);
}

async function pause(dispatcher: AdminContext, fields: Fields, paused: boolean): Promise<object> {
  const changed = groupOf(dispatcher, fields).pause(paused);
  await dispatcher.queues.committer.flushed();
  return { changed };
}

function groupOf(dispatcher: AdminContext, fields: Fields): Group {
  const queue = queueOf(dispatcher, fields);
  const group = typeof fields.group === 'string' ? queue.groups.get(fields.group) : undefined;
  if (group !== undefined) return group;
  const names = [...queue.groups.keys()].map((name) => JSON.stringify(name));
  if (fields.group === undefined) return invalid('group is required: specify a consumer group of the queue');
  if (names.length === 0) return invalid(`queue ${String(fields.code)} has no groups`);
  return invalid(`queue ${String(fields.code)} has no group ${shown(fields.group)}; it has ${names.join(', ')}`);
}

/** Whether a stored message exists and passes a filter. */
async function matches(queue: Queue, sequence: number, filter: MessageFilter): Promise<boolean> {
  if (sequence <= queue.floor || sequence > queue.last || queue.firstFrom(sequence) !== sequence) return false;
  const chunk = await queue.chunks.load(sequence);
  return chunk !== undefined && filter.matches(chunk.bytes, chunk.offsetOf(sequence));
}

interface PeekTerms {
  readonly after: number;
  readonly until: number | undefined;
  /** Lower-case text that a message must contain. */
  readonly text: string;
  readonly limit: number;
  readonly form: Form;
  /** The filter of the operator's role. */
  readonly filter: MessageFilter | undefined;
}

/**
 * Reads messages without consuming them. If stored data is damaged, returns the messages before the damage.
 * @throws TrunklineError STORE_DAMAGED if the first requested message is unreadable.
 */
async function peek(queue: Queue, terms: PeekTerms): Promise<{ items: object[]; next: number }> {
  const { after, until = Number.MAX_SAFE_INTEGER, limit, form, filter, text } = terms;
  const items: object[] = [];
  const window = new ReadWindow(queue);
  let budget = terms.until === undefined ? Number.POSITIVE_INFINITY : STEP_BYTES;
  let bytes = 0;
  let examined = 0;
  let next = Math.max(after, queue.floor) + 1;
  while (next <= Math.min(until, queue.last)) {
    if (items.length >= limit || budget <= 0) return { items, next: next - 1 };
    next = queue.firstFrom(next);
    const chunk = await window.load(next).catch((error: unknown) => {
      if (items.length === 0) throw error;
    });
    if (chunk === undefined) return { items, next: items.length === 0 ? until : next - 1 };
    for (
      let at = chunk.offsetOf(next);
      at < chunk.bytes.length && items.length < limit && examined < MAX_EXAMINED;
      at += readU32(chunk.bytes, at)
    ) {
      const sequence = readU53(chunk.bytes, at + OFFSET.sequence);
      if (sequence > until) return { items, next: until };
      next = sequence + 1;
      examined++;
      budget -= readU32(chunk.bytes, at);
      if (queue.removed.has(sequence) || filter?.matches(chunk.bytes, at) === false) continue;
      if (text !== '' && !contains(messageAt(queue, chunk.bytes, at), text)) continue;
      bytes += readU32(chunk.bytes, at);
      if (bytes > PEEK_BYTES && items.length > 0) return { items, next: sequence - 1 };
      items.push(messageView(queue, chunk.bytes, at, form));
    }
    if (examined < MAX_EXAMINED) continue;
    examined = 0;
    await sleep(queue.timers, 0);
    if (queue.closed) break;
    next = Math.max(next, queue.floor + 1);
  }
  return { items, next: until };
}

function messageAt(queue: Queue, bytes: Uint8Array, at: number): DataMessage {
  return new DataMessage(nativeCopy(bytes, at, at + readU32(bytes, at), queue.host.readNative), 0);
}

const decoder = new TextDecoder();

function contains(message: DataMessage, text: string): boolean {
  const has = (value: unknown) =>
    String(value ?? '')
      .toLowerCase()
      .includes(text);
  if (has(decoder.decode(message.body))) return true;
  try {
    const { id, key, tag, attrs } = message.meta;
    return [id, key, tag, ...Object.entries(attrs).flat()].some(has);
  } catch {
    // Unreadable metadata has no text.
    return false;
  }
}

function messageView(queue: Queue, bytes: Uint8Array, at: number, form: Form): object {
  const message = messageAt(queue, bytes, at);
  const ageMs = Math.max(0, queue.time() - storedAt(bytes, at));
  const head = { sequence: message.sequence, ageMs, publishedAt: queue.host.dateOf(storedAt(bytes, at)) };
  try {
    const { id, tag, key, attrs, contentType, ttlMs, delayMs } = message.meta;
    const values = Object.entries(attrs).map(([name, value]) => [name, attributeForms[form](value)]);
    const meta = {
      id,
      tag,
      key,
      attrs: Object.fromEntries(values),
      contentType: contentType || undefined,
      ttlMs,
      delayMs,
    };
    return { ...head, ...meta, ...bodyView(message, form) };
  } catch (error) {
    return { ...head, unreadable: String(error) };
  }
}

/**
 * Converts a message body for display, as `body` (parsed JSON), `text` (UTF-8) or `hex` (binary). An oversized body is
 * reduced to its size and first bytes. JSON stays unparsed if the caller asked for verbatim output, or if plain output
 * could round large integers.
 */
function bodyView(message: DataMessage, form: Form): object {
  const { body, isJson } = message;
  if (body.length > PEEK_BYTES) return { size: body.length, hex: hex(body.subarray(0, LONG_BYTES)) };
  try {
    const text = message.text();
    if (form === 'verbatim') return isJson ? { text, json: true } : { text };
    return isJson && (form === 'exact' || !/\d{16}/.test(text)) ? { body: message.json() } : { text };
  } catch {
    return { hex: hex(body) };
  }
}

/**
 * Output format of a peeked message. `plain` returns large integers as strings, `exact` returns them as numbers, and
 * `verbatim` returns the body as published.
 */
type Form = 'plain' | 'exact' | 'verbatim';

const attributeForms: Readonly<Record<Form, (value: AttributeValue) => unknown>> = {
  plain: (value) => (value instanceof Uint8Array ? [...value] : typeof value === 'bigint' ? String(value) : value),
  exact: (value) => {
    if (value instanceof Uint8Array) return [...value];
    return typeof value === 'number' && !Number.isFinite(value) ? String(value) : value;
  },
  verbatim: markedJson,
};
