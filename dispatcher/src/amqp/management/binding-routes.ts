import { bindingInputs } from '../../admin/amqp/inputs.js';
import type { NamedKind } from '../broker/names.js';
import type { Binding } from '../broker/routing/exchange.js';
import type { VirtualHost } from '../broker/virtual-host.js';
import {
  Created,
  type ManagementOperation,
  type ManagementRequest,
  NotFoundError,
  type RouteOperations,
} from './operation.js';
import { argumentsIn, exchangeIn, hostsOf, list, mapped } from './route-helpers.js';
import { bindingRow, defaultBindingRow, keyOf, type ManagementRow } from './rows.js';

function* rowsOf(host: VirtualHost): Generator<ManagementRow> {
  yield* mapped(host.queues.values(), defaultBindingRow);
  for (const exchange of host.exchanges.values()) {
    yield* mapped(exchange.outgoingBindings(), (binding) => bindingRow(host.name, binding));
  }
}

const all = list(function* (request) {
  for (const host of hostsOf(request)) yield* rowsOf(host);
});

/** Lists the bindings to or from the queue or exchange named in the request path. */
const ofOne = (matches: (row: ManagementRow, name: string) => boolean): ManagementOperation =>
  list(function* (request) {
    const name = exchangeIn(request.names[1]!);
    for (const host of hostsOf(request)) for (const row of rowsOf(host)) if (matches(row, name)) yield row;
  });

/**
 * Yields the bindings between the source and destination named in the request path.
 * @throws NotFoundError
 */
function* between({ broker, names }: ManagementRequest, kind: NamedKind): Generator<Binding> {
  const source = broker.vhosts.get(names[0]!)?.exchanges.get(exchangeIn(names[1]!));
  if (source === undefined) throw new NotFoundError();
  for (const binding of source.outgoingBindings()) {
    if (binding.destination.kind === kind && binding.destination.name === names[2]) yield binding;
  }
}

const pair = (kind: NamedKind): RouteOperations => ({
  GET: list((request) => mapped(between(request, kind), (binding) => bindingRow(request.names[0]!, binding))),
  POST: {
    right: 'queues',
    inputs: { routing_key: bindingInputs.key, arguments: bindingInputs.arguments },
    run: async ({ enter, names, fields, broker }) => {
      const { host, user } = enter(names[0]!);
      const terms = { source: exchangeIn(names[1]!), destination: names[2]!, routingKey: fields.routing_key as string };
      const args = argumentsIn(fields);
      host.bind(kind, { ...terms, arguments: args }, user);
      await broker.stored();
      // Terraform's provider takes the ID of a binding from the last segment of the location.
      return new Created([terms.destination, keyOf({ ...terms, args })].map(encodeURIComponent).join('/'));
    },
  },
});

const one = (kind: NamedKind): RouteOperations => {
  const find = (request: ManagementRequest) => {
    for (const binding of between(request, kind)) {
      // A binding's `properties_key` is itself percent-encoded. Some clients encode it again in the URL and some do
      // not, so accept both forms.
      if (decodeURIComponent(keyOf(binding)) === request.names[3] || keyOf(binding) === request.names[3])
        return binding;
    }
    throw new NotFoundError();
  };
  return {
    GET: { right: 'view', run: (request) => bindingRow(request.names[0]!, find(request)) },
    DELETE: {
      right: 'queues',
      run: async (request) => {
        const { host, user } = request.enter(request.names[0]!);
        const { source, destination, routingKey, args } = find(request);
        const terms = { source: source.name, destination: destination.name, routingKey, arguments: args };
        host.unbind(kind, terms, user);
        await request.broker.stored();
        return 204;
      },
    },
  };
};

export const bindingRoutes: Readonly<Record<string, RouteOperations>> = {
  bindings: { GET: all },
  'bindings/*': { GET: all },
  'bindings/*/e/*/q/*': pair('queue'),
  'bindings/*/e/*/e/*': pair('exchange'),
  'bindings/*/e/*/q/*/*': one('queue'),
  'bindings/*/e/*/e/*/*': one('exchange'),
  'queues/*/*/bindings': {
    GET: ofOne((row, name) => row.destination === name && row.destination_type === 'queue'),
  },
  'exchanges/*/*/bindings/source': { GET: ofOne((row, name) => row.source === name) },
  'exchanges/*/*/bindings/destination': {
    GET: ofOne((row, name) => row.destination === name && row.destination_type === 'exchange'),
  },
};
