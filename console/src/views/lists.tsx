import { exactText } from '@trunkline/dispatcher/internal/words';
import type { ComponentChildren } from 'preact';
import { useCallback, useState } from 'preact/hooks';
import {
  auditColumns,
  connectionColumns,
  eventColumns,
  nodeColumns,
  providerColumns,
  queueColumns,
  serviceColumns,
  sessionColumns,
  sourceColumns,
  streamColumns,
} from '../columns.js';
import { Grid, type GridAnswer, type GridColumn, type Row } from '../grid.js';
import { Command, FilterHint, Find } from '../parts.js';
import { addressOf, adjust, type Route } from '../route.js';
import type { Me } from '../view.js';
import { SourceNotices } from './source-notices.js';

interface ListPageProps<R extends Row> {
  readonly route: Route;
  /** Name of the admin view to show. */
  readonly view: string;
  readonly title: string;
  readonly columns: readonly GridColumn<R>[];
  readonly rowKey: (row: R) => string;
  readonly sort: string;
  readonly empty: ComponentChildren;
  /** Preset filters, shown as buttons. */
  readonly filters?: readonly (readonly [name: string, filter: string])[];
  /** Shown between the title and the list. */
  readonly children?: ComponentChildren;
}

/** A page with one list. The search text and sort order are stored in the URL. */
function ListPage<R extends Row>(props: ListPageProps<R>) {
  const { route, view, title, columns, rowKey, sort, empty, filters = [], children } = props;
  const find = route.query.get('find') ?? '';
  const sorted = route.query.get('sort') ?? sort;
  const [total, setTotal] = useState<number | undefined>(undefined);
  const onAnswer = useCallback((answer: GridAnswer<R>) => setTotal(answer.total), []);
  return (
    <section class="list" aria-labelledby="title">
      <div class="bar">
        <h2 id="title">
          {title} <span class="quiet">{total === undefined ? '' : exactText(total)}</span>
        </h2>
        <Find
          label={`search ${title.toLowerCase()}`}
          value={find}
          example={filters[0]?.[1]}
          onFind={(text) => adjust(route, { find: text })}
        />
        {filters.map(([name, filter]) => (
          <button
            type="button"
            key={name}
            aria-pressed={find === filter}
            onClick={() => adjust(route, { find: find === filter ? '' : filter })}
          >
            {name}
          </button>
        ))}
      </div>
      {children}
      <Grid
        label={title}
        question={{ show: view, find, rates: true }}
        columns={columns}
        rowKey={(row) => `${row.node} ${rowKey(row)}`}
        sort={sorted}
        onSort={(next) => adjust(route, { sort: next })}
        onAnswer={onAnswer}
        empty={
          find === '' ? (
            empty
          ) : (
            <p>
              No matches.
              <FilterHint text={find} />
            </p>
          )
        }
      />
    </section>
  );
}

const tryIt = (
  <p>
    There are no streams yet. <a href={addressOf('try')}>Try a service</a> to open one.
  </p>
);

export const ServicesPage = ({ route }: { readonly route: Route }) => (
  <ListPage
    route={route}
    view="services"
    title="Services"
    columns={serviceColumns}
    rowKey={({ from, to }) => `${from}-${to}`}
    sort="-messagesOut"
    filters={[['in use', 'subscribers > 0 || recentRequests > 0']]}
    empty={<p>No services are configured.</p>}
  />
);

export const StreamsPage = ({ route }: { readonly route: Route }) => (
  <ListPage
    route={route}
    view="streams"
    title="Streams"
    columns={streamColumns}
    rowKey={({ line }) => String(line)}
    sort="-messagesOut"
    filters={[['not live', 'status != "live"']]}
    empty={tryIt}
  />
);

export const SessionsPage = ({ route }: { readonly route: Route }) => (
  <ListPage
    route={route}
    view="sessions"
    title="Sessions"
    columns={sessionColumns}
    rowKey={({ instance }) => String(instance)}
    sort="-outboxBytes"
    filters={[['behind', 'behind == true']]}
    empty={<p>No clients are connected.</p>}
  />
);

export const ProvidersPage = ({ route }: { readonly route: Route }) => (
  <ListPage
    route={route}
    view="providers"
    title="Providers"
    columns={providerColumns}
    rowKey={({ name, starts }) => `${name} ${starts}`}
    sort="-streams"
    filters={[['down', 'up == false']]}
    empty={
      <>
        <p>No providers are connected. To serve a command as a service, run:</p>
        <Command text="npx trunkline provide 3010 -- date" />
      </>
    }
  />
);

export const SourcesPage = ({ route, me }: { readonly route: Route; readonly me: Me }) => (
  <ListPage
    route={route}
    view="sources"
    title="Sources"
    columns={sourceColumns}
    rowKey={({ kind, name }) => `${kind} ${name}`}
    sort="name"
    filters={[['with stale streams', 'stale > 0']]}
    empty={
      <p>
        No sources are running. Add <code>sources</code> to the configuration to poll an API or read a WebSocket feed.
      </p>
    }
  >
    <SourceNotices find={route.query.get('find') ?? ''} me={me} />
  </ListPage>
);

export const EventsPage = ({ route }: { readonly route: Route }) => (
  <ListPage
    route={route}
    view="events"
    title="Events"
    columns={eventColumns}
    rowKey={({ time, text }) => `${time} ${text}`}
    sort="-time"
    filters={[['incidents', 'severity != "info"']]}
    empty={<p>No events have been recorded.</p>}
  />
);

export const NodesPage = ({ route }: { readonly route: Route }) => (
  <ListPage
    route={route}
    view="nodes"
    title="Cluster nodes"
    columns={nodeColumns}
    rowKey={({ node }) => node}
    sort="node"
    filters={[['not up', 'state != "up"']]}
    empty={<p>This dispatcher is not part of a cluster.</p>}
  />
);

export const QueuesPage = ({ route }: { readonly route: Route }) => (
  <ListPage
    route={route}
    view="queues"
    title="Queues"
    columns={queueColumns}
    rowKey={({ code }) => String(code)}
    sort="-messages"
    filters={[['not empty', 'messages > 0']]}
    empty={
      <>
        <p>There are no queues. To declare a durable queue, run:</p>
        <Command text="npx trunkline declare 4002 --name mails" />
      </>
    }
  />
);

export const ConnectionsPage = ({ route }: { readonly route: Route }) => (
  <ListPage
    route={route}
    view="connections"
    title="AMQP connections"
    columns={connectionColumns}
    rowKey={({ id, instance }) => `${id} ${instance}`}
    sort="-unacknowledged"
    filters={[['not running', 'state != "running"']]}
    empty={<p>No AMQP clients are connected.</p>}
  />
);

export const AuditPage = ({ route }: { readonly route: Route }) => (
  <ListPage
    route={route}
    view="audit"
    title="Audit log"
    columns={auditColumns}
    rowKey={({ time, session, action, target }) => `${time} ${session} ${action} ${target}`}
    sort="-time"
    filters={[['rejected', 'result != "ok"']]}
    empty={<p>No denied requests or admin actions have been recorded.</p>}
  />
);
