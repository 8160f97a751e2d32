/* What the views of the dispatcher answer, as far as the page shows it. `/openapi.json` describes all of it. */

export type ServiceRow = Readonly<{
  from: number;
  to: number;
  name: string;
  kind: 'live' | 'queue';
  streams: number;
  subscribers: number;
  upstreams: number;
  withoutProvider: number;
  stale: number;
  messagesIn: number;
  messagesOut: number;
  lost: number;
  requestsShared: number;
  requestsOpened: number;
}>;

export type NodeRow = Readonly<{
  node: string;
  self: boolean;
  state: string;
  share: number;
  since: number;
  version: string;
  address: string;
  upstreams: number;
  differs: boolean;
}>;

export type StreamRow = Readonly<{
  /** In a cluster: the node that has the row, and the one that asks the provider. */
  node?: string;
  owner?: string;
  code: number;
  service: string;
  params: string;
  line: number;
  status: 'pending' | 'live' | 'stale';
  since: number;
  reason: string;
  subscribers: number;
  lanes: number;
  upstreams: readonly Readonly<{ provider: string; state: string }>[];
  messagesIn: number;
  messagesOut: number;
}>;

export type SubscriberRow = Readonly<{
  node?: string;
  session: number;
  name: string;
  code: number;
  params: string;
  stream: number;
  status: string;
  lane: number;
  filter: string;
  return: string;
  group: string;
  rate: number;
  overflow: string;
  behind: boolean;
  messages: number;
  lost: number;
}>;

export type SessionRow = Readonly<{
  node?: string;
  id: number;
  name: string;
  user: string;
  role: string;
  link: string;
  since: number;
  requests: number;
  consumers: number;
  provider: boolean;
  messagesIn: number;
  messagesOut: number;
  bytesIn: number;
  bytesOut: number;
  behind: boolean;
  outboxBytes: number;
  lost: number;
}>;

export type ProviderRow = Readonly<{
  node?: string;
  name: string;
  kind: string;
  up: boolean;
  starts: number;
  streams: number;
  messagesIn: number;
  probes: number;
  unansweredProbes: number;
  unanswered: number;
  waiting: number;
}>;

export type GroupRow = Readonly<{
  name: string;
  position: number;
  waiting: number;
  outstanding: number;
  online: boolean;
  /** Its consumers get nothing until it is resumed. */
  paused: boolean;
  members: readonly unknown[];
  filter: string;
  redelivered: number;
  deadLettered: number;
  expired: number;
}>;

export type QueueRow = Readonly<{
  node?: string;
  code: number;
  name: string;
  /** Where AMQP clients know it, and by which name. */
  vhost: string;
  amqpName: string;
  declaredBy: string;
  storage: string;
  messages: number;
  bytes: number;
  first: number;
  last: number;
  oldestAgeMs: number;
  published: number;
  dropped: number;
  groups: readonly GroupRow[];
  privateConsumers: number;
}>;

export type VhostRow = Readonly<{
  name: string;
  connections: number;
  exchanges: number;
  queues: number;
  bindings: number;
}>;

export type ExchangeRow = Readonly<{
  vhost: string;
  name: string;
  type: string;
  durable: boolean;
  bindings: number;
}>;

export type BindingRow = Readonly<{
  vhost: string;
  source: string;
  destination: string;
  to: string;
  key: string;
  arguments: object;
}>;

/** A connection of an AMQP client. */
export type ConnectionRow = Readonly<{
  id: number;
  name: string;
  user: string;
  vhost: string;
  client: string;
  channels: number;
  consumers: number;
  unacknowledged: number;
  state: string;
  since: number;
}>;

export type ChannelRow = Readonly<{
  connection: number;
  name: string;
  number: number;
  consumers: number;
  prefetch: number;
  unacknowledged: number;
  /** plain, confirms or transactions. */
  mode: string;
}>;

export type AuditRow = Readonly<{
  node?: string;
  time: number;
  session: number;
  name: string;
  role: string;
  address: string;
  action: string;
  target: string;
  result: string;
  count: number;
}>;
