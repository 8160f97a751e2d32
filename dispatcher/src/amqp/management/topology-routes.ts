import { booleanInput, exchangeInputs, policyInputs, queueInputs } from '../../admin/amqp/inputs.js';
import type { Inputs } from '../../admin/input.js';
import { plainPolicy, policyOf } from '../broker/definitions/import.js';
import { whenDeadLettered, whenExpired } from '../broker/queues/pending-expiry.js';
import { getInputs, getMessages, publish, publishInputs } from './messages.js';
import { type ManagementRequest, NotFoundError, type RouteOperations } from './operation.js';
import { argumentsIn, checkName, exchangeIn, hostsOf, list, mapped } from './route-helpers.js';
import { consumerRow, consumersOf, exchangeRow, policyRow, queueRow, vhostRow } from './rows.js';

/** Renames the inputs that exchanges and queues have in common to RabbitMQ's field names. */
const declarationInputs = (inputs: typeof exchangeInputs | typeof queueInputs): Inputs => ({
  durable: inputs.durable,
  auto_delete: inputs.autoDelete,
  arguments: inputs.arguments,
});

interface DeclaredFields {
  readonly type: string;
  readonly durable: boolean;
  readonly auto_delete: boolean;
  readonly internal: boolean;
}

const exchanges = list(function* (request) {
  for (const host of hostsOf(request))
    yield* mapped(host.exchanges.values(), (exchange) => exchangeRow(host, exchange));
});
const queues = list(function* (request) {
  for (const host of hostsOf(request)) yield* mapped(host.queues.values(), (queue) => queueRow(queue, request.nodes));
});

/**
 * Returns the queue named in the request path.
 * @throws NotFoundError
 */
function queueIn({ broker, names }: ManagementRequest) {
  const queue = broker.vhosts.get(names[0]!)?.queues.get(names[1]!);
  if (queue === undefined) throw new NotFoundError();
  return queue;
}

function policiesOf(byOperator: boolean): readonly [all: RouteOperations, one: RouteOperations] {
  const all = list(function* (request) {
    for (const host of hostsOf(request)) {
      for (const policy of host.policies) if (policy.byOperator === byOperator) yield policyRow(host.name, policy);
    }
  });
  const find = ({ broker, names }: ManagementRequest) => {
    const policy = broker.vhosts.get(names[0]!)?.policies.find(names[1]!, byOperator);
    if (policy === undefined) throw new NotFoundError();
    return { vhost: names[0], name: names[1], ...plainPolicy(policy) };
  };
  const { applyTo, ...sameNames } = policyInputs;
  const inputs = { ...sameNames, 'apply-to': applyTo };
  return [
    { GET: all },
    {
      GET: { right: 'view', run: find },
      PUT: {
        right: 'queues',
        ignoresFilter: true,
        inputs,
        run: async ({ enter, names, fields, broker }) => {
          const { host } = enter(names[0]!);
          const isNew = host.policies.find(names[1]!, byOperator) === undefined;
          host.setPolicy(policyOf(names[1]!, fields, byOperator));
          await broker.stored();
          return isNew ? 201 : 204;
        },
      },
      DELETE: {
        right: 'queues',
        ignoresFilter: true,
        run: async ({ enter, names, broker }) => {
          if (!enter(names[0]!).host.deletePolicy(names[1]!, byOperator)) throw new NotFoundError();
          await broker.stored();
          return 204;
        },
      },
    },
  ];
}

const [policies, policy] = policiesOf(false);
const [operatorPolicies, operatorPolicy] = policiesOf(true);

/** Management API routes for virtual hosts, exchanges, queues and policies. */
export const topologyRoutes: Readonly<Record<string, RouteOperations>> = {
  vhosts: { GET: list(({ broker, nodes }) => mapped(broker.vhosts.values(), (host) => vhostRow(host, nodes))) },
  'vhosts/*': {
    GET: {
      right: 'view',
      run: (request) => {
        const [host] = hostsOf(request);
        return vhostRow(host!, request.nodes);
      },
    },
    PUT: {
      right: 'queues',
      run: async ({ broker, operator, names }) => {
        const isNew = !broker.vhosts.has(names[0]!);
        await operator.declareVhost(names[0]!);
        return isNew ? 201 : 204;
      },
    },
    DELETE: {
      right: 'queues',
      ignoresFilter: true,
      run: async ({ operator, names }) => {
        if (!(await operator.deleteVhost(names[0]!))) throw new NotFoundError();
        return 204;
      },
    },
  },
  exchanges: { GET: exchanges },
  'exchanges/*': { GET: exchanges },
  'exchanges/*/*': {
    GET: {
      right: 'view',
      run: ({ broker, names }) => {
        const host = broker.vhosts.get(names[0]!);
        const exchange = host?.exchanges.get(exchangeIn(names[1]!));
        if (host === undefined || exchange === undefined) throw new NotFoundError();
        return { ...exchangeRow(host, exchange), incoming: [], outgoing: [] };
      },
    },
    PUT: {
      right: 'queues',
      inputs: {
        type: { ...exchangeInputs.type, maxLength: 255, required: true },
        internal: exchangeInputs.internal,
        ...declarationInputs(exchangeInputs),
      },
      run: async ({ enter, names, fields, broker }) => {
        const { host, user } = enter(names[0]!);
        const isNew = !host.exchanges.has(names[1]!);
        const { type, durable, auto_delete: autoDelete, internal } = fields as unknown as DeclaredFields;
        const terms = { name: names[1]!, type, durable, autoDelete, internal, arguments: argumentsIn(fields) };
        host.declareExchange(terms, user);
        await broker.stored();
        return isNew ? 201 : 204;
      },
    },
    DELETE: {
      right: 'queues',
      inputs: { 'if-unused': booleanInput('Deletes the exchange only if it has no bindings.', false) },
      run: async ({ enter, names, fields, broker }) => {
        const place = enter(names[0]!);
        checkName(place, 'configure', 'exchange', exchangeIn(names[1]!));
        place.host.deleteExchange(exchangeIn(names[1]!), fields['if-unused'] === true, place.user);
        await broker.stored();
        return 204;
      },
    },
  },
  'exchanges/*/*/publish': {
    POST: {
      right: 'queues',
      inputs: publishInputs,
      run: ({ enter, names, fields }) => {
        const place = enter(names[0]!);
        const exchange = exchangeIn(names[1]!);
        checkName(place, 'write', 'exchange', exchange);
        return publish(place.host, exchange, place.user.name, fields);
      },
    },
  },
  queues: { GET: queues },
  'queues/*': { GET: queues },
  'queues/*/*': {
    GET: {
      right: 'view',
      run: (request) => {
        const queue = queueIn(request);
        const consumers = [...consumersOf(request.broker)].filter(([, each]) => each.queue === queue);
        return {
          ...queueRow(queue, request.nodes),
          consumer_details: consumers.map(([channel, each]) => consumerRow(channel, each)),
        };
      },
    },
    PUT: {
      right: 'queues',
      inputs: declarationInputs(queueInputs),
      run: async ({ enter, names, fields, broker }) => {
        const { host, user } = enter(names[0]!);
        const isNew = !host.queues.has(names[1]!);
        const { durable, auto_delete: autoDelete } = fields as unknown as DeclaredFields;
        const terms = { name: names[1]!, durable, autoDelete, exclusive: false, arguments: argumentsIn(fields) };
        host.declareQueue(terms, user);
        await broker.stored();
        return isNew ? 201 : 204;
      },
    },
    DELETE: {
      right: 'queues',
      ignoresFilter: true,
      inputs: {
        'if-unused': booleanInput('Deletes the queue only if it has no consumers.', false),
        'if-empty': booleanInput('Deletes the queue only if it has no messages.', false),
      },
      run: async ({ enter, names, fields, broker }) => {
        const place = enter(names[0]!);
        checkName(place, 'configure', 'queue', names[1]!);
        const options = { ifUnused: fields['if-unused'] === true, ifEmpty: fields['if-empty'] === true };
        if (options.ifEmpty) await whenDeadLettered(place.host.queues.get(names[1]!));
        place.host.deleteQueue(names[1]!, options, place.user);
        await broker.stored();
        return 204;
      },
    },
  },
  'queues/*/*/contents': {
    DELETE: {
      right: 'queues',
      ignoresFilter: true,
      staysInQueue: () => true,
      run: async ({ enter, names, broker }) => {
        const place = enter(names[0]!);
        checkName(place, 'read', 'queue', names[1]!);
        const queue = place.host.queue(names[1]!, place.user);
        await queue.whenSettled();
        await whenExpired(queue);
        queue.purge();
        await broker.stored();
        return 204;
      },
    },
  },
  'queues/*/*/get': {
    POST: {
      right: 'queues',
      ignoresFilter: true,
      // A rejected message goes to a dead letter queue.
      staysInQueue: ({ ackmode }) => ackmode !== 'reject_requeue_false',
      inputs: getInputs,
      run: ({ enter, names, fields }) => {
        const place = enter(names[0]!);
        checkName(place, 'read', 'queue', names[1]!);
        return getMessages(place.host.queue(names[1]!, place.user), fields);
      },
    },
  },
  policies,
  'policies/*': policies,
  'policies/*/*': policy,
  'operator-policies': operatorPolicies,
  'operator-policies/*': operatorPolicies,
  'operator-policies/*/*': operatorPolicy,
};
