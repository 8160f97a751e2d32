import { readFile } from 'node:fs/promises';
import { decodeText } from '@trunkline/dispatcher/internal/cli';
import { readJson } from '@trunkline/proto/internal';
import type { Command, Input } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { toJson } from '../json.js';
import { note, stdout } from '../output.js';
import { adminOptions, adminRequest, list, withClient } from './admin.js';

type BrokerAnswer = Readonly<Record<string, unknown>>;

const vhostOption = { vhost: { value: 'NAME', help: 'virtual host (default: /)' } } as const;
const argumentsOption = { arguments: { value: 'JSON', help: 'AMQP arguments as a JSON object' } } as const;
const exitCodes = 'Exit codes: 1 nothing to delete, 3 request rejected, 4 timeout.';

export const vhosts = list('vhosts', 'list AMQP virtual hosts', [
  'name',
  'connections',
  'exchanges',
  'queues',
  'bindings',
]);

export const exchanges = list('exchanges', 'list AMQP exchanges', ['vhost', 'name', 'type', 'durable', 'bindings']);

export const bindings = list('bindings', 'list AMQP bindings', ['vhost', 'source', 'key', 'destination', 'to']);

/** Defines a command that declares an AMQP object, or deletes the object with `--delete`. */
function declaration(
  command: Pick<Command, 'name' | 'summary' | 'operands' | 'count' | 'options'>,
  params: (input: Input) => object,
  does: { readonly declare: string; readonly delete: string },
): Command {
  return {
    ...command,
    options: {
      ...command.options,
      delete: { help: 'delete instead of declaring' },
      ...adminOptions,
      json: { help: 'print the result as JSON' },
    },
    details: exitCodes,
    run: (input) =>
      withClient(input, command.name, async (client) => {
        const deletes = input.flag('delete');
        const answer = await adminRequest(client, input, {
          do: deletes ? does.delete : does.declare,
          ...params(input),
        });
        if (input.flag('json')) stdout.json(toJson(answer));
        else if (!deletes || answer.deleted === true) stdout.line(deletes ? 'deleted' : 'declared');
        if (!deletes || answer.deleted === true) return Exit.OK;
        if (input.flag('json')) return Exit.FAILED;
        throw new Failure(Exit.FAILED, `the ${command.name === 'bind' ? 'binding' : command.name} does not exist`);
      }),
  };
}

export const vhost = declaration(
  {
    name: 'vhost',
    summary: 'create an AMQP virtual host, or delete one with all its contents',
    operands: 'NAME',
    count: { min: 1, max: 1 },
    options: {},
  },
  ({ operands }) => ({ name: operands[0]! }),
  { declare: 'declareVhost', delete: 'deleteVhost' },
);

export const exchange = declaration(
  {
    name: 'exchange',
    summary: 'declare or delete an AMQP exchange',
    operands: 'NAME',
    count: { min: 1, max: 1 },
    options: {
      type: {
        value: 'TYPE',
        help: 'exchange type (default: direct)',
        choices: ['direct', 'fanout', 'topic', 'headers'],
      },
      ...argumentsOption,
      ...vhostOption,
    },
  },
  (input) => ({ name: input.operands[0]!, ...vhostOf(input), ...declaredOf(input) }),
  { declare: 'declareExchange', delete: 'deleteExchange' },
);

export const bind = declaration(
  {
    name: 'bind',
    summary: 'bind a queue or another exchange to an exchange, or delete the binding',
    operands: 'SOURCE DESTINATION [KEY]',
    count: { min: 2, max: 3 },
    options: {
      exchange: { help: 'DESTINATION is an exchange instead of a queue' },
      ...argumentsOption,
      ...vhostOption,
    },
  },
  (input) => {
    const [source, destination, key = ''] = input.operands;
    const to = input.flag('exchange') ? 'exchange' : 'queue';
    return { source, destination, to, key, arguments: argumentsOf(input), ...vhostOf(input) };
  },
  { declare: 'bind', delete: 'unbind' },
);

function vhostOf(input: Input): object {
  const vhost = input.text('vhost');
  return vhost === undefined ? {} : { vhost };
}

function declaredOf(input: Input): object {
  if (input.flag('delete')) return {};
  return { type: input.text('type') ?? 'direct', arguments: argumentsOf(input) };
}

function argumentsOf(input: Input): unknown {
  return parse(input.text('arguments') ?? '{}', '--arguments');
}

function parse(text: string, what: string): unknown {
  try {
    return readJson(new TextEncoder().encode(text), text);
  } catch (error) {
    throw new Failure(Exit.USAGE, `${what}: ${(error as Error).message}`);
  }
}

export const definitions: Command = {
  name: 'definitions',
  summary: 'import a RabbitMQ definitions file, or export the current definitions',
  operands: '[FILE]',
  count: { min: 0, max: 1 },
  options: {
    access: { help: 'instead of importing FILE, print its users and permissions as an "access" section' },
    ...vhostOption,
    ...adminOptions,
    json: { help: 'print the result as JSON' },
  },
  details: `Definitions that cannot be imported are listed on standard error. --access needs no running dispatcher.
Exit codes: 1 a virtual host, exchange, queue or binding was left out, 3 request rejected, 4 timeout.`,
  run: (input) =>
    input.flag('access')
      ? printAccess(input)
      : withClient(input, 'definitions', async (client) => {
          const [file] = input.operands;
          if (file === undefined) {
            stdout.json(toJson(await adminRequest(client, input, { show: 'definitions' })));
            return Exit.OK;
          }
          const given = parse(await textOf(file), file);
          const answer = await adminRequest(client, input, {
            do: 'takeDefinitions',
            definitions: given,
            ...vhostOf(input),
          });
          return report(answer, input.flag('json'));
        }),
};

async function printAccess({ operands: [file] }: Input): Promise<number> {
  if (file === undefined) throw new Failure(Exit.USAGE, '--access needs a definitions FILE');
  const given = parse(await textOf(file), file);
  const { accessFromDefinitions } = await import('@trunkline/dispatcher/internal');
  const { access, notes } = await accessFromDefinitions(given);
  if (notes.length > 0) note(notes.join('\n'));
  if (Object.keys(access.roles).length === 0) throw new Failure(Exit.FAILED, `${file} contains no users`);
  stdout.json(JSON.stringify({ access }, undefined, 2));
  return Exit.OK;
}

async function textOf(file: string): Promise<string> {
  try {
    const { text, problem } = decodeText(await readFile(file));
    if (problem !== undefined) throw new Error(problem.message);
    return text;
  } catch (error) {
    throw new Failure(Exit.USAGE, `${file}: ${(error as Error).message}`);
  }
}

function report(answer: BrokerAnswer, json: boolean): number {
  const { taken, left, incomplete } = answer as { taken: Record<string, number>; left: string[]; incomplete?: true };
  const counts = Object.entries(taken).map(([kind, count]) => `${count} ${kind}`);
  if (json) stdout.json(toJson(answer));
  else stdout.line(`imported: ${counts.join(', ')}`);
  if (left.length > 0 && !json) note(`not imported:\n  ${left.join('\n  ')}`);
  return incomplete ? Exit.FAILED : Exit.OK;
}
