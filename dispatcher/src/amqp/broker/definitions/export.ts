import { writeJson } from '@trunkline/proto/internal';
import type { Broker } from '../broker.js';
import { plainTable } from '../format/plain-table.js';
import type { VirtualHost } from '../virtual-host.js';
import { plainPolicy } from './import.js';
import type { Pace } from './reader.js';

type DefinitionKind = 'vhosts' | 'policies' | 'parameters' | 'exchanges' | 'queues' | 'bindings';
type DefinitionRow = readonly [kind: DefinitionKind, entry: object];

/**
 * Exports the durable topology as JSON in RabbitMQ's definitions format.
 * @param versions Fields that identify the exporting product and version.
 * @param only Virtual host to export alone. Its name is omitted, so the result can be imported into another virtual
 * host.
 */
export async function exportDefinitions(
  { vhosts }: Broker,
  versions: object,
  pace: Pace,
  only?: VirtualHost,
): Promise<string> {
  const lists: Readonly<Record<DefinitionKind, string[]>> = {
    vhosts: [],
    policies: [],
    parameters: [],
    exchanges: [],
    queues: [],
    bindings: [],
  };
  const { vhosts: names, parameters, ...ofOne } = lists;
  const rows = only === undefined ? rowsOfAll(vhosts.values()) : rowsOf(only, {});
  await pace(written(rows, lists));
  const members = Object.entries(only === undefined ? { vhosts: names, parameters, ...ofOne } : ofOne);
  const head = writeJson(only === undefined ? { ...versions, users: [], permissions: [] } : versions)!;
  return `${head.slice(0, -1)},${members.map(([name, entries]) => `"${name}":[${entries.join(',')}]`).join(',')}}`;
}

function* written(
  rows: Iterable<DefinitionRow>,
  lists: Readonly<Record<DefinitionKind, string[]>>,
): Generator<undefined> {
  for (const [kind, entry] of rows) {
    lists[kind].push(writeJson(entry)!);
    yield;
  }
}

function* rowsOfAll(hosts: Iterable<VirtualHost>): Generator<DefinitionRow> {
  for (const host of hosts) {
    yield ['vhosts', { name: host.name }];
    yield* rowsOf(host, { vhost: host.name });
  }
}

function* rowsOf(host: VirtualHost, place: { readonly vhost?: string }): Generator<DefinitionRow> {
  for (const policy of host.policies) {
    const { name, byOperator } = policy;
    const value = plainPolicy(policy);
    if (!byOperator) yield ['policies', { ...place, name, ...value }];
    else yield ['parameters', { ...place, component: 'operator_policy', name, value }];
  }
  for (const { name, type, durable, autoDelete, internal, args } of host.exchanges.values()) {
    if (!durable || name === '' || name.startsWith('amq.')) continue;
    const flags = { durable, auto_delete: autoDelete, internal };
    yield ['exchanges', { name, ...place, type, ...flags, arguments: plainTable(args) }];
  }
  for (const { name, durable, autoDelete, args } of host.queues.values()) {
    if (!durable) continue;
    yield ['queues', { name, ...place, durable, auto_delete: autoDelete, arguments: plainTable(args.table) }];
  }
  for (const exchange of host.exchanges.values()) {
    for (const { source, destination, routingKey, args, durable } of exchange.outgoingBindings()) {
      if (!durable) continue;
      const ends = { destination: destination.name, destination_type: destination.kind };
      yield [
        'bindings',
        { source: source.name, ...place, ...ends, routing_key: routingKey, arguments: plainTable(args) },
      ];
    }
  }
}
