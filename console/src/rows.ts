/* Row types of the admin views, derived from the dispatcher's column definitions. Type imports add nothing to the bundle. */
import type * as broker from '../../dispatcher/dist/admin/amqp/broker.js';
import type { AmqpChannelRow, ListedConnection } from '../../dispatcher/dist/admin/amqp/clients.js';
import type { audit } from '../../dispatcher/dist/admin/views/audit.js';
import type { events } from '../../dispatcher/dist/admin/views/history.js';
import type { nodes } from '../../dispatcher/dist/admin/views/nodes.js';
import type { queues } from '../../dispatcher/dist/admin/views/queues.js';
import type { services } from '../../dispatcher/dist/admin/views/services.js';
import type { providers, sessions, sources } from '../../dispatcher/dist/admin/views/sessions.js';
import type { streams } from '../../dispatcher/dist/admin/views/streams.js';
import type { subscriberColumns } from '../../dispatcher/dist/admin/views/subscribers.js';
import type { Columns } from '../../dispatcher/dist/core/columns.js';

/** The type of the JSON row that an admin list returns, derived from its column definitions. */
type RowOf<Table extends Columns<never>> = { readonly [Name in keyof Table]: ReturnType<Table[Name]['value']> };

/** A row of a list that covers all cluster nodes. `node` is absent for a standalone dispatcher. */
type ClusterRowOf<Table extends Columns<never>> = RowOf<Table> & { readonly node?: string };

export type ServiceRow = RowOf<typeof services.columns>;
export type NodeRow = RowOf<typeof nodes.columns>;
export type StreamRow = ClusterRowOf<typeof streams.columns> & Partial<RowOf<ReturnType<typeof streams.inCluster>>>;
export type SubscriberRow = ClusterRowOf<typeof subscriberColumns>;
export type SessionRow = ClusterRowOf<typeof sessions.columns>;
export type ProviderRow = ClusterRowOf<typeof providers.columns>;
export type QueueRow = ClusterRowOf<typeof queues.columns>;
export type GroupRow = Readonly<QueueRow['groups'][number]>;
export type SourceRow = ClusterRowOf<typeof sources.columns>;
export type EventRow = ClusterRowOf<typeof events.columns>;
export type AuditRow = ClusterRowOf<typeof audit.columns>;

export type { Metric } from '../../dispatcher/dist/admin/history/metrics.js';
export type { HistoryAnswer, Points } from '../../dispatcher/dist/admin/views/history.js';
export type { ParamsField, ServiceDescription } from '../../dispatcher/dist/admin/views/service.js';

// The AMQP admin views return the broker's rows unchanged, so the broker's types can be reused.
export type VhostRow = Readonly<broker.VhostRow>;
export type ExchangeRow = Readonly<broker.ExchangeRow>;
export type BindingRow = Readonly<broker.BindingRow>;
export type ConnectionRow = Readonly<ListedConnection>;
export type ChannelRow = Readonly<AmqpChannelRow>;
