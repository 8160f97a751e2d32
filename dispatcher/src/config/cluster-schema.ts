import { clusterDefaults } from './input.js';
import type { Schema } from './schema-parts.js';
import { patterns } from './units.js';

const file = (description: string): Schema => ({ title: 'a path', description, type: 'string', minLength: 1 });

export const nodeName = (description: string): Schema => ({
  title: 'a name of letters, digits, "-" and "_"',
  description,
  type: 'string',
  pattern: patterns.nodeName,
});

const duration = (description: string, fallback: string): Schema => ({
  title: 'a duration such as "500ms", "5s", "2m" or "1h", above zero',
  description,
  type: 'string',
  pattern: patterns.duration,
  default: fallback,
});

/** The key `cluster` of a configuration file. */
export const clusterSchema: Schema = {
  title: 'an object',
  description: 'Makes the dispatcher a node of a cluster that asks each request once. Left out: it is on its own.',
  type: 'object',
  additionalProperties: false,
  required: ['name', 'node', 'nats'],
  properties: {
    name: nodeName('Name of the cluster, the same for all of its nodes.'),
    node: nodeName('Name of this node, which no other one has.'),
    nats: {
      title: 'a list of addresses such as ["nats://n1.example:4222"]',
      description: 'Servers of one NATS cluster with JetStream. One of them is enough to begin.',
      type: 'array',
      minItems: 1,
      uniqueItems: true,
      items: {
        title: 'an address such as "nats://n1.example:4222"',
        description: 'nats:// or tls://, with USER:PASSWORD@ or TOKEN@ before the host if the server wants them.',
        type: 'string',
        pattern: patterns.natsAddress,
      },
    },
    address: {
      title: 'an address such as "tcp://10.0.0.1:7400"',
      description:
        'Where the other nodes reach this one without NATS, for half the processor time. It must be one that the dispatcher listens at.',
      type: 'string',
      minLength: 1,
    },
    home: nodeName(
      'The node that has the queues which name no home of their own, those that are declared at run time, and everything of AMQP clients. The same for all nodes.',
    ),
    credentialsFile: file('File with the credentials for NATS, as its tool nsc writes them.'),
    tls: {
      title: 'an object',
      description: 'What a connection to NATS with TLS needs beside the certificates that the system trusts.',
      type: 'object',
      additionalProperties: false,
      properties: {
        caFile: file('Certificates of those who sign certificates of the servers, PEM.'),
        certificateFile: file('Certificate that the node shows, PEM.'),
        keyFile: file('Its secret key, PEM.'),
      },
    },
    replicas: {
      title: 'a whole number from 1 to 5',
      description:
        'Servers that keep the list of nodes. Left out: 3 if "nats" has three addresses or more, otherwise 1.',
      type: 'integer',
      minimum: 1,
      maximum: 5,
    },
    lease: duration(
      'How long a node counts that says nothing; at least four times session.heartbeat.',
      clusterDefaults.lease,
    ),
    grace: duration('After so long without a connection to NATS a node is given up.', clusterDefaults.grace),
    alone: {
      title: '"keep" or "stop"',
      description:
        'What a node without NATS does with its requests: it keeps them, and others may ask them too; or it gives them up, and nothing is ever asked twice.',
      type: 'string',
      enum: ['keep', 'stop'],
      default: clusterDefaults.alone,
    },
  },
};
