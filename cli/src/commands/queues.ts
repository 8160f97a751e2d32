import { durationText } from '@trunkline/dispatcher/internal/words';
import { printable, readJson } from '@trunkline/proto/internal';
import type { PeekedMessage } from '@trunkline/subscriber/core';
import type { Input } from '../command.js';
import { type Command, integerOf } from '../command.js';
import { effectLines } from '../effects.js';
import { Exit, Failure } from '../exit.js';
import { groupNameOf } from '../group.js';
import { groupTable } from '../group-table.js';
import { jsonBodyFields, toJson } from '../json.js';
import { stdout } from '../output.js';
import { adminOptions, adminRequest, list, withClient } from './admin.js';
import { action } from './queue-action.js';

export const queues = list(
  'queues',
  'list queues and their consumer groups',
  ['code', 'name', 'storage', 'depth', 'size', 'oldest', 'first', 'last'],
  (rows) => [
    ...groupTable(rows),
    ...rows.flatMap(({ code, orphaned }) =>
      orphaned === true ? `queue ${code} is orphaned: restore it in the configuration, or delete it` : [],
    ),
  ],
);

export const peek: Command = {
  name: 'peek',
  summary: 'show messages in a queue without consuming them',
  operands: 'CODE',
  count: { min: 1, max: 1 },
  options: {
    after: { value: 'SEQUENCE', help: 'start after this sequence number (default: start at the oldest message)' },
    limit: { value: 'N', help: 'show at most N messages, up to 1000 (default: 10)' },
    ...adminOptions,
    json: { help: 'print one JSON object per line' },
  },
  details: 'Exit codes: 3 request rejected, 4 timeout.',
  run: (input) =>
    withClient(input, 'peek', async (client) => {
      const after = input.integer('after', 0);
      const limit = input.integer('limit', 1, 1000);
      const params = {
        do: 'peek',
        code: input.queueCode(),
        exact: true,
        verbatim: true,
        ...(after !== undefined && { after }),
        ...(limit && { limit }),
      };
      const { items } = (await adminRequest(client, input, params)) as unknown as { items: Peeked[] };
      for (const item of items)
        if (input.flag('json')) stdout.json(peekedJson(item));
        else stdout.line(peeked(item));
      return Exit.OK;
    }),
};

/** A peeked message. If `json` is true, `text` holds a JSON body. */
type Peeked = PeekedMessage & { readonly json?: boolean };

function peekedJson({ json = false, ...item }: Peeked): string {
  const { text, ...fields } = item;
  const body = json && text !== undefined ? jsonBodyFields(text) : undefined;
  return body === undefined ? toJson(item) : `${toJson(fields).slice(0, -1)},${body}}`;
}

function peeked(message: Peeked): string {
  const { sequence, ageMs, delayMs = 0, id, tag = '', key = '', attrs = {}, text, hex, size } = message;
  const parts = [
    String(sequence),
    `${Math.round(ageMs / 1000)}s`,
    delayMs > ageMs ? `(due in ${durationText(delayMs - ageMs)})` : '',
    id === undefined ? '' : `id=${id}`,
    tag === '' ? '' : `tag=${tag}`,
    key === '' ? '' : `key=${key}`,
    Object.keys(attrs).length === 0 ? '' : toJson(attrs),
    text ?? `0x${hex}`,
    size === undefined ? '' : `… (${size} bytes)`,
  ];
  return printable(parts.filter((part) => part !== '').join('  '));
}

const codes = 'Exit codes: 3 request rejected, 4 timeout.';
const groupOption = { group: { value: 'NAME', help: 'consumer group (required)' } };

function groupOf(input: Input): string {
  const group = groupNameOf(input);
  if (group === undefined) throw new Failure(Exit.USAGE, '--group is required');
  return group;
}

export const remove = action(
  {
    name: 'remove',
    summary: 'delete one message from a queue',
    operands: 'CODE SEQUENCE',
    operandCount: 2,
    options: {},
    details: 'Exit codes: 1 message not found, 3 request rejected, 4 timeout.',
  },
  (input) => ({
    do: 'remove',
    sequence: integerOf('the sequence number', input.operands[1]!, 1, Number.MAX_SAFE_INTEGER),
  }),
  ({ removed }, { operands: [code, sequence] }) =>
    removed === true ? 'removed' : new Failure(Exit.FAILED, `queue ${code} has no message ${sequence}`),
);

export const redeliver = action(
  {
    name: 'redeliver',
    summary: "redeliver a group's unacknowledged messages and delayed retries now",
    operands: 'CODE',
    operandCount: 1,
    options: groupOption,
    details: codes,
  },
  (input) => ({ do: 'redeliver', group: groupOf(input) }),
  ({ redelivered }) => `${redelivered} ${redelivered === 1 ? 'message' : 'messages'}`,
);

export const pause = action(
  {
    name: 'pause',
    summary: 'pause delivery to a consumer group',
    operands: 'CODE',
    operandCount: 1,
    options: groupOption,
    details: `Consumers can still acknowledge the messages they hold. The group stays paused across restarts.
${codes}`,
  },
  (input) => ({ do: 'pauseGroup', group: groupOf(input) }),
  ({ changed }) => (changed === true ? 'paused' : 'already paused'),
);

export const resume = action(
  {
    name: 'resume',
    summary: 'resume delivery to a paused consumer group',
    operands: 'CODE',
    operandCount: 1,
    options: groupOption,
    details: codes,
  },
  (input) => ({ do: 'resumeGroup', group: groupOf(input) }),
  ({ changed }) => (changed === true ? 'resumed' : 'was not paused'),
);

export const declare = action(
  {
    name: 'declare',
    summary: 'declare a queue that survives restarts, or replace its options',
    operands: 'CODE',
    operandCount: 1,
    options: {
      name: { value: 'NAME', help: 'display name (default: the code)' },
      options: { value: 'JSON', help: 'queue options as in the configuration file, such as \'{"maxAge":"24h"}\'' },
      discard: { help: 'also apply changes other than a named size limit if they delete stored messages' },
      'dry-run': { help: 'print the changed options and their effects, without applying them' },
    },
    details: `Omitted options get their defaults, also for an existing queue. "trunkline queues --json" shows the current ones.
A maxMessages or maxBytes that you name applies without --discard: it deletes the oldest processed messages, and with
"full": "dropOldest" also unprocessed ones. Use --dry-run to see the effect first.
${codes}`,
  },
  (input) => ({
    do: input.flag('dry-run') ? 'planQueue' : 'declareQueue',
    name: input.text('name') ?? input.serviceName ?? String(input.code()),
    options: optionsOf(input),
    ...(input.flag('discard') && { discard: true }),
  }),
  (answer, input) => {
    const changed = (answer.changed ?? []) as string[];
    return [
      `queue ${answer.code} ${input.flag('dry-run') ? 'would be declared' : 'declared'}`,
      ...(changed.length === 0 ? [] : [`changed: ${changed.join(', ')}`]),
      ...effectLines(answer),
    ].join('\n');
  },
);

function optionsOf(input: Input): unknown {
  const text = input.text('options') ?? '{}';
  try {
    return readJson(new TextEncoder().encode(text), text);
  } catch (error) {
    throw new Failure(Exit.USAGE, `--options: ${(error as Error).message}: ${JSON.stringify(text)}`);
  }
}

export const deleteQueue = action(
  {
    name: 'delete',
    summary: 'delete a queue that is not in the configuration, or a consumer group',
    operands: 'CODE',
    operandCount: 1,
    options: { group: { value: 'NAME', help: 'delete only this consumer group and its position' } },
    details: 'Exit codes: 1 queue not found, 3 request rejected, 4 timeout.',
  },
  (input) => (input.text('group') === undefined ? { do: 'deleteQueue' } : { do: 'deleteGroup', group: groupOf(input) }),
  (answer, input) =>
    answer.deleted === true
      ? ['deleted', ...effectLines(answer)].join('\n')
      : new Failure(Exit.FAILED, `no queue ${input.queueCode()} was declared at run time`),
);
