import { distinctAndNotEmpty, either, list, section } from '../containers.js';
import type { InputOf, ValueOf } from '../option.js';
import { maxQueueSize, patterns } from '../units.js';
import { choice, duration, integer, matching, nodeName, nonEmpty, path, size } from '../values.js';

export const clusterOptions = {
  name: nodeName('Name of the cluster, which must be the same on all nodes.').required(),
  node: nodeName('Unique name of this node.').required(),
  nats: list(
    'a list of addresses such as ["nats://n1.example:4222"]',
    'URLs of the servers of one NATS cluster with JetStream, starting with `nats://` or `tls://`. One reachable server is enough to start. A URL can include `USER:PASSWORD@` or `TOKEN@` before the host, with `%` written as `%25`.',
    matching(patterns.natsAddress, 'an address such as "nats://n1.example:4222"', 'URL of a NATS server.'),
  )
    .with(distinctAndNotEmpty)
    .required()
    .storedAs('servers'),
  address: nonEmpty(
    'an address such as "tcp://10.0.0.1:7400"',
    "One of this node's listen addresses, at which other nodes can connect directly instead of through NATS.",
  ),
  home: either(
    'a node name, or a list of node names such as ["a", "b", "c"]',
    'Name of the node that stores [queues](cluster.md#queues-in-a-cluster) by default, or a list of nodes that [replicate](replication.md) them. The value must be the same on all nodes.',
    nodeName('The only node that stores the queues.'),
    list(
      'a list of node names',
      'The nodes that keep a copy of the queues, in the order in which they take over.',
      nodeName('Name of a node with a `dataDirectory`.'),
    ).with(distinctAndNotEmpty),
  ),
  confirmAfter: choice(
    ['copy', 'log'],
    'With `"log"`, replicated queues [confirm a message](replication.md#what-confirmed-means) without waiting for the home node\'s own disk, which relies on `sync_interval: always` in NATS.',
  ).default('copy'),
  maxLogBytes: size(
    'Size limit of the [log of replicated queues](replication.md#sizing) on each NATS server, at least `"64MiB"`.',
    { max: maxQueueSize },
  ).having({ defaultText: 'up to `"4GiB"`' }),
  domain: nodeName('JetStream domain, if the servers in `nats` reach JetStream through a leaf node connection.'),
  credentialsFile: path('NATS credentials file, as written by `nsc`. The file is reread for each connection.'),
  tls: section('TLS settings for the connection to NATS, in addition to the certificates that the system trusts.', {
    caFile: path('PEM file with the certificate authority of the NATS servers.'),
    certificateFile: path('PEM file with the client certificate that this node presents to NATS.'),
    keyFile: path('PEM file with the private key of the client certificate.'),
  }),
  replicas: integer(
    1,
    5,
    'Number of NATS servers that store the membership list and the log. Replicated queues need 3 or more, unless you set 1 explicitly. If NATS cannot provide them for the membership list, nodes work with fewer and retry.',
  ).having({ defaultText: '3 with three or more servers, otherwise 1' }),
  lease: duration(
    'How long an unresponsive node remains a member. The lease must be at least four times `session.heartbeat`, so that providers disconnect a frozen node before another node takes over. The timeouts for NATS are fractions of the lease, so use a lease of at least eight round trips to NATS.',
  ).default('10s'),
  grace: duration('How long a node can be disconnected from NATS before it is removed from the cluster.').default('1s'),
  alone: choice(
    ['keep', 'stop'],
    'Behavior of a node that [loses NATS](cluster-reference.md#failures): `"keep"` continues to serve its streams, which other nodes may duplicate, and `"stop"` releases them.',
  ).default('keep'),
  maxLinkDelay: duration(
    'Longest expected wait of a post or push for an [overloaded link](cluster-reference.md#overloaded-links) to another node, or to the log of replicated queues. Beyond that, it is refused with status 429.',
  ).default('2s'),
};

export const clusterSection = section('Makes the dispatcher a [node of a cluster](cluster.md#options).', clusterOptions)
  .convert(
    ({ home, ...cluster }): ClusterDefinition => ({
      ...cluster,
      ...(typeof home === 'object' ? { home: home[0], homes: home } : { home }),
      replicas: cluster.replicas ?? (cluster.servers.length >= 3 ? 3 : 1),
      ...(cluster.replicas === undefined && { hasDefaultReplicas: true }),
    }),
  )
  .restart('always');

export type ClusterInput = InputOf<typeof clusterOptions>;

/** The cluster settings of a dispatcher. Durations are in ms. */
export type ClusterDefinition = Omit<ValueOf<typeof clusterOptions>, 'home' | 'replicas'> & {
  /** The node that runs the AMQP broker and stores all queues that do not name another node. */
  readonly home: string | undefined;
  /** The nodes that keep a copy of the replicated queues, if `cluster.home` is a list. `home` is then the first of them. */
  readonly homes?: readonly string[];
  readonly replicas: number;
  /** Whether `replicas` was derived from the number of URLs, which can lead to more servers. */
  readonly hasDefaultReplicas?: true;
};
