import {
  backlogOf,
  bytesText,
  compactText,
  durationText,
  sharingText,
  virtualHostText,
} from '@trunkline/dispatcher/internal/words';
import { Age } from './age.js';
import { moment, units } from './format.js';
import type { GridColumn, Row } from './grid.js';
import { addressOf } from './route.js';
import type {
  AuditRow,
  ChannelRow,
  ConnectionRow,
  EventRow,
  GroupRow,
  NodeRow,
  ProviderRow,
  QueueRow,
  ServiceRow,
  SessionRow,
  SourceRow,
  StreamRow,
  SubscriberRow,
} from './rows.js';
import { Badge, Icon, Meter, type Tone } from './status.js';

/*
 * Column definitions of the console's lists. Values that need attention are colored, and zeros are dimmed.
 */

/** Shows a count that is normally 0, highlighted if it is not. */
export const Bad = ({ count, tone = 'warning' }: { readonly count: number; readonly tone?: Tone }) =>
  count === 0 ? <span class="quiet">0</span> : <b class={tone}>{compactText(count)}</b>;

export const Count = ({ count }: { readonly count: number }) =>
  count === 0 ? <span class="quiet">0</span> : <span>{compactText(count)}</span>;

type More<R extends Row> = Partial<GridColumn<R>>;
type Member<R extends Row> = keyof R & string;

/** Defines a column that shows a field as text. */
const text = <R extends Row>(title: string, member: Member<R>, more: More<R> = {}): GridColumn<R> => ({
  title,
  member,
  value: ({ [member]: value }) => String(value),
  ...more,
});
const count = <R extends Row>(title: string, member: Member<R>, more: More<R> = {}): GridColumn<R> => ({
  title,
  member,
  width: '5.75rem',
  numeric: true,
  value: ({ [member]: value }) => <Count count={value as number} />,
  ...more,
});
/** Defines a column of counts that are normally 0. */
const bad = <R extends Row>(title: string, member: Member<R>, more: More<R> = {}): GridColumn<R> =>
  count(title, member, {
    value: ({ [member]: value }) => <Bad count={value as number} tone={member === 'lost' ? 'critical' : 'warning'} />,
    ...more,
  });

/** Defines a column with a node name, shown only in a cluster. */
const place = <R extends Row>(title: string, member: Member<R>, from = 760): GridColumn<R> =>
  text(title, member, { width: '6rem', from, inCluster: true });

/** Shows text that may need two lines. */
const Sentence = ({ text: sentence }: { readonly text: string }) => (
  <span class="sentence" title={sentence}>
    {sentence}
  </span>
);

/** Shows the client's end of a link. A link is described by the listener's address, followed by the client's. */
const Remote = ({ link }: { readonly link: string }) => <span title={link}>{link.replace(/^\S+#\d+ /, '')}</span>;

export const codesOf = ({ from, to }: Pick<ServiceRow, 'from' | 'to'>): string =>
  from === to ? String(from) : `${from}–${to}`;

/** Returns the name by which the history knows a service or queue. */
export const serviceKey = ({ from, to }: Pick<ServiceRow, 'from' | 'to'>): string =>
  from === to ? String(from) : `${from}-${to}`;

export const serviceAddress = ({ kind, from, to }: ServiceRow): string =>
  kind === 'queue' ? addressOf('queue', { code: from }) : addressOf('service', { from, to });

/** AMQP clients know a queue by its virtual host and name. Its code is only an internal number. */
export const queuePlace = ({ code, declaredBy, vhost }: QueueRow): string =>
  declaredBy === 'amqp' ? (vhost === '' ? 'AMQP' : virtualHostText(vhost)) : String(code);

/** Shows the params of a stream, or a placeholder if the stream has none. */
export const Params = ({ text: params }: { readonly text: string }) =>
  params === '' ? (
    <span class="quiet">no params</span>
  ) : (
    <code title={params.slice(0, 2000)}>{params.slice(0, 300)}</code>
  );

/**
 * Returns the URL of a stream's page. The URL uses the service code and params if possible, because a stream's numeric
 * ID changes when the stream reopens.
 */
export function streamAddress({
  code,
  params,
  line,
  node,
}: Pick<StreamRow, 'code' | 'params' | 'line' | 'node'>): string {
  try {
    // Do not put params with very large integers in the URL. `JSON.parse` would round the integers, and the params
    // would then identify a different stream.
    if (params !== '' && /\d{16}/.test(params)) throw new RangeError();
    if (params !== '') JSON.parse(params);
    if (params.length > 2000) throw new RangeError();
    return addressOf('stream', { code, params });
  } catch {
    return addressOf('stream', { line, node });
  }
}

export const Status = ({ row }: { readonly row: Pick<StreamRow, 'status' | 'reason' | 'since'> }) =>
  row.status === 'live' && row.reason === '' ? (
    <Badge tone="ok">live</Badge>
  ) : row.status === 'live' ? (
    <span title={row.reason}>
      <Badge tone="warning">loading</Badge>
    </span>
  ) : (
    <span title={row.reason}>
      <Badge tone={row.status === 'stale' ? 'critical' : 'warning'}>
        {row.status} <Age since={row.since} />
      </Badge>
    </span>
  );

/** Shows a filter expression, or a placeholder if there is no filter. */
export const FilterText = ({ text: filter }: { readonly text: string }) =>
  filter === '' ? <span class="quiet">no filter</span> : <code title={filter}>{filter}</code>;

export const streamColumns: readonly GridColumn<StreamRow>[] = [
  text('code', 'code', { width: '5.5rem' }),
  text('service', 'service', { width: '11rem', from: 900 }),
  {
    title: 'params',
    member: 'params',
    value: (row) => (
      <a href={streamAddress(row)}>
        <Params text={row.params} />
      </a>
    ),
  },
  { title: 'status', member: 'status', width: '10.5rem', value: (row) => <Status row={row} /> },
  place('node', 'node'),
  place('owner', 'owner', 900),
  text('reason', 'reason', { from: 1100, value: ({ reason }) => <Sentence text={reason} /> }),
  count('subscribers', 'subscribers', { width: '8rem', from: 420 }),
  count('lanes', 'lanes', {
    width: '5rem',
    from: 1000,
    hint: 'groups of subscribers with the same filter and delivery options',
  }),
  count('in/s', 'messagesIn', { from: 640 }),
  count('out/s', 'messagesOut', { from: 640 }),
];

export const sessionColumns: readonly GridColumn<SessionRow>[] = [
  text('id', 'id', { width: '4.5rem' }),
  {
    title: 'name',
    member: 'name',
    value: ({ id, instance, name, node }) => (
      <a href={addressOf('session', { id, instance, node })}>{name || '(no name)'}</a>
    ),
  },
  place('node', 'node'),
  text('user', 'user', { from: 1100, value: ({ user, role }) => [user, role].filter(Boolean).join(', ') }),
  text('address', 'link', { from: 900, value: ({ link }) => <Remote link={link} /> }),
  text('since', 'since', { width: '6.5rem', from: 1000, value: ({ since }) => moment(since) }),
  count('subscriptions', 'requests', { width: '9rem', from: 640 }),
  count('in/s', 'messagesIn', { from: 800 }),
  count('out/s', 'messagesOut', { from: 500 }),
  bad('outbox', 'outboxBytes', {
    width: '7.25rem',
    hint: 'bytes waiting to be sent to the session',
    value: ({ outboxBytes }) =>
      outboxBytes === 0 ? <span class="quiet">0</span> : <b class="alarm">{bytesText(outboxBytes)}</b>,
  }),
  bad('lost/s', 'lost', { from: 420 }),
];

export const providerColumns: readonly GridColumn<ProviderRow>[] = [
  text('name', 'name', { value: ({ name }) => name || '(no name)' }),
  place('node', 'node'),
  text('kind', 'kind', { width: '6rem', from: 500 }),
  text('state', 'up', {
    width: '6rem',
    value: ({ up, silent }) => (
      <Badge tone={up && !silent ? 'ok' : 'critical'}>{silent ? 'silent' : up ? 'up' : 'down'}</Badge>
    ),
  }),
  count('streams', 'streams', { width: '6.75rem' }),
  count('in/s', 'messagesIn', { from: 420 }),
  count('probes', 'probes', { from: 800, hint: 'liveness probes sent while the provider was idle' }),
  bad('missed', 'unansweredProbes', { from: 800, hint: 'liveness probes that timed out' }),
  count('unanswered', 'unanswered', {
    width: '9rem',
    from: 500,
    hint: 'requests sent to the provider that have no response yet',
  }),
  count('queued', 'waiting', { from: 640, hint: 'requests queued for sending to the provider' }),
  count('connects', 'starts', { width: '6.5rem', from: 640 }),
];

const nodeTones: Readonly<Record<string, Tone>> = { up: 'ok', joining: 'warning', leaving: 'info', left: 'neutral' };

const replicaTones: Readonly<Record<string, Tone>> = { home: 'ok', standby: 'info', failed: 'critical' };

export const nodeColumns: readonly GridColumn<NodeRow>[] = [
  text('node', 'node', {
    value: ({ node, self }) => (
      <>
        <a href={addressOf('sessions', { find: `node == "${node}"` })}>{node}</a>{' '}
        {self && <span class="quiet wide-only">serves this page</span>}
      </>
    ),
  }),
  text('state', 'state', {
    width: '8rem',
    value: ({ state }) => <Badge tone={nodeTones[state] ?? 'critical'}>{state}</Badge>,
  }),
  text('since', 'since', { width: '6.5rem', from: 560, value: ({ since }) => moment(since) }),
  text('queues', 'queues', {
    width: '7rem',
    hint: 'role of the node for replicated queues',
    value: ({ queues }) => queues !== '' && <Badge tone={replicaTones[queues] ?? 'warning'}>{queues}</Badge>,
  }),
  bad('lag', 'lag', {
    width: '4.75rem',
    value: ({ queues, lag }) => queues !== '' && <Bad count={lag} />,
    hint: "log entries that the node's copy of the replicated queues lacks",
  }),
  count('log', 'logBytes', {
    width: '6.5rem',
    from: 1000,
    value: ({ queues, logBytes }) => queues !== '' && bytesText(logBytes),
  }),
  text('address', 'address', { from: 1100 }),
  text('services', 'differs', {
    width: '7rem',
    from: 900,
    hint: 'whether the node has the same services as the node that serves this page',
    value: ({ differs, state }) =>
      differs ? <b class="alarm">differ</b> : state === 'up' && <span class="quiet">same</span>,
  }),
  text('version', 'version', { width: '6rem', from: 900 }),
  text('commit', 'commit', { width: '9rem', from: 1150, value: ({ commit }) => commit.replace(/^(\w{7})\w+/, '$1') }),
  count('share', 'share', {
    from: 800,
    hint: 'percentage of its share of streams that the node has taken over',
    value: ({ share }) => `${share} %`,
  }),
  count('streams', 'upstreams', {
    from: 420,
    hint: 'streams that the node serving this page receives from this node, or from providers',
  }),
];

/** Returns the used share of the limit that a queue is closest to. */
export function fillOf({ messages, bytes, options }: QueueRow): number {
  const { maxMessages, maxBytes } = options as { maxMessages: number; maxBytes: number };
  return Math.max(maxMessages > 0 ? messages / maxMessages : 0, maxBytes > 0 ? bytes / maxBytes : 0);
}

/** Shows the name and backlog of a consumer group inline. */
const GroupSummary = ({ group }: { readonly group: GroupRow }) => {
  const { name, waiting, outstanding, prefetched = 0, online, paused } = group;
  return (
    <span class="group">
      {name} {compactText(backlogOf(group))}
      {outstanding > prefetched && ` + ${compactText(outstanding - prefetched)} in flight`}
      {paused ? <b class="info"> paused</b> : !online && waiting > 0 && <b class="info"> no consumers</b>}
    </span>
  );
};

export const queueColumns: readonly GridColumn<QueueRow>[] = [
  {
    title: 'name',
    member: 'name',
    value: ({ code, name }) => <a href={addressOf('queue', { code })}>{name}</a>,
  },
  text('code or vhost', 'code', { width: '9rem', from: 560, value: queuePlace }),
  place('home', 'node'),
  count('messages', 'messages', { width: '7.5rem' }),
  count('size', 'bytes', { width: '6.5rem', from: 640, value: ({ bytes }) => bytesText(bytes) }),
  {
    title: 'limit used',
    width: '9.5rem',
    from: 700,
    hint: 'share of maxMessages or maxBytes, whichever is higher',
    value: (row) => (
      <>
        <Meter share={fillOf(row)} label={`limit of ${row.name}`} /> {units.percent(Math.floor(100 * fillOf(row)))}
      </>
    ),
  },
  count('oldest', 'oldestAgeMs', {
    from: 320,
    value: ({ messages, oldestAgeMs }) => (messages === 0 ? '' : durationText(oldestAgeMs)),
  }),
  count('in/s', 'published', { from: 800 }),
  count('acks/s', 'acknowledged', { from: 900 }),
  bad('rejected/s', 'rejected', { from: 1300 }),
  {
    title: 'groups and backlog',
    from: 480,
    value: ({ groups }) => groups.map((group) => <GroupSummary key={group.name} group={group} />),
  },
];

export const connectionColumns: readonly GridColumn<ConnectionRow>[] = [
  text('id', 'id', { width: '4.5rem' }),
  {
    title: 'address',
    member: 'name',
    value: ({ id, instance, name }) => (
      <a href={addressOf('connection', { id, instance })}>{name.replace(/ -> .*/, '')}</a>
    ),
  },
  text('client', 'client', { from: 640 }),
  text('user', 'user', { from: 900 }),
  text('virtual host', 'vhost', { from: 900 }),
  text('since', 'since', { width: '6.5rem', from: 1000, value: ({ since }) => moment(since) }),
  text('state', 'state', {
    width: '6.5rem',
    value: ({ state }) => <Badge tone={state === 'running' ? 'ok' : 'warning'}>{state}</Badge>,
  }),
  count('channels', 'channels', { from: 420 }),
  count('consumers', 'consumers', { width: '6.5rem', from: 560 }),
  count('unacknowledged', 'unacknowledged', {
    width: '10rem',
    from: 640,
    hint: 'messages delivered to the connection and not yet acknowledged',
  }),
];

/** Display text for each publishing mode of a channel. */
const publishing: Readonly<Record<string, string>> = {
  plain: 'without confirms',
  confirms: 'with confirms',
  transactions: 'in transactions',
};

export const channelColumns: readonly GridColumn<ChannelRow>[] = [
  text('channel', 'number', { width: '7rem' }),
  text('publishes', 'mode', { value: ({ mode }) => publishing[mode] ?? mode }),
  count('consumers', 'consumers', { width: '7rem', from: 420 }),
  count('prefetch', 'prefetch', {
    width: '6.5rem',
    from: 420,
    hint: 'maximum unacknowledged messages per consumer',
    value: ({ prefetch }) => (prefetch === 0 ? <span class="quiet">unlimited</span> : prefetch),
  }),
  count('unacknowledged', 'unacknowledged', { width: '10rem' }),
];

const auditedUser = ({ name, role }: AuditRow) =>
  [name, role].filter(Boolean).join(', ') || <span class="quiet">anonymous</span>;

/** The table width from which the essential columns of the audit log fit side by side, in pixels. */
const WIDE_AUDIT = 800;

export const auditColumns: readonly GridColumn<AuditRow>[] = [
  text('entry', 'time', {
    below: WIDE_AUDIT,
    value: (row) => (
      <span class="lines">
        <span>
          {moment(row.time)} {auditedUser(row)}
        </span>
        <span>
          {row.result !== 'ok' && <b class="warning">{row.result} </b>}
          <b>{row.action}</b> {row.target}
        </span>
      </span>
    ),
  }),
  text('time', 'time', { width: '9rem', from: WIDE_AUDIT, value: ({ time }) => moment(time) }),
  text('user', 'name', { from: WIDE_AUDIT, value: auditedUser }),
  text('session', 'session', {
    width: '5rem',
    from: 1000,
    value: ({ session }) => (session === 0 ? '' : String(session)),
  }),
  text('address', 'address', { from: 950, value: ({ address }) => <Remote link={address} /> }),
  place('node', 'node', 900),
  text('action', 'action', { from: WIDE_AUDIT }),
  text('target', 'target', { from: WIDE_AUDIT }),
  text('result', 'result', {
    from: WIDE_AUDIT,
    value: ({ result }) => <Badge tone={result === 'ok' ? 'ok' : 'warning'}>{result}</Badge>,
  }),
  count('count', 'count', { from: 850 }),
];

export const eventColumns: readonly GridColumn<EventRow>[] = [
  text('time', 'time', {
    width: '9rem',
    value: ({ time, severity }) => (
      <>
        <span class="narrow-only">
          <Icon tone={severity as Tone} />{' '}
        </span>
        {moment(time)}
      </>
    ),
  }),
  text('severity', 'severity', {
    width: '8rem',
    from: 660,
    value: ({ severity }) => (
      <Badge tone={severity as Tone}>
        <Icon tone={severity as Tone} /> {severity}
      </Badge>
    ),
  }),
  place('reported by', 'node'),
  text('event', 'text', { value: ({ text: event }) => <Sentence text={event} /> }),
  count('count', 'count', { from: 640 }),
];

export const sourceColumns: readonly GridColumn<SourceRow>[] = [
  text('name', 'name'),
  place('node', 'node'),
  text('kind', 'kind', { width: '7rem', from: 800 }),
  count('streams', 'streams', { width: '6.5rem', from: 560 }),
  bad('stale', 'stale', { width: '5rem' }),
  text('budget used', 'budgetUsed', {
    width: '11rem',
    hint: 'request rate of about the last 30 seconds, relative to the budget',
    value: ({ kind, name, budgetUsed }) =>
      kind === 'http' ? (
        <>
          <Meter share={budgetUsed / 100} label={`budget of ${name}`} /> {units.percent(budgetUsed)}
        </>
      ) : (
        '–'
      ),
  }),
  count('pace', 'pace', {
    from: 480,
    hint: 'allowed request rate, relative to the normal rate; it is lower after a rejection',
    value: ({ pace, standby, pausedUntil }) => {
      if (pausedUntil > 0) return <b class="warning">paused</b>;
      if (standby) return <span class="quiet">standby</span>;
      return pace < 100 ? <b class="warning">{units.percent(pace)}</b> : units.percent(pace);
    },
  }),
  count('interval', 'intervalMs', {
    width: '6.5rem',
    from: 560,
    hint: 'achieved time between two polls of a URL',
    value: ({ intervalMs }) => (intervalMs === 0 ? '–' : units.ms(intervalMs)),
  }),
  count('result age', 'resultAgeMs', {
    width: '7.5rem',
    from: 800,
    hint: 'age of the oldest poll result from which a stream has its values',
    value: ({ resultAgeMs }) => (resultAgeMs ? units.ms(resultAgeMs) : '–'),
  }),
  count('requests', 'requests', { width: '7rem', from: 900 }),
  count('connections', 'connections', { width: '8rem', from: 1000 }),
  bad('errors', 'errors', { from: 900 }),
];

export const subscriptionColumns: readonly GridColumn<SubscriberRow>[] = [
  text('code', 'code', { width: '6.5rem' }),
  {
    title: 'params',
    member: 'params',
    value: (row) => (
      <a href={streamAddress({ ...row, line: row.stream })}>
        <Params text={row.params} />
      </a>
    ),
  },
  text('filter', 'filter', { from: 500, value: ({ filter }) => <FilterText text={filter} /> }),
  text('status', 'status', {
    width: '7.5rem',
    value: ({ status }) => (
      <Badge tone={status === 'live' ? 'ok' : status === 'stale' ? 'critical' : 'warning'}>{status}</Badge>
    ),
  }),
  text('overflow', 'overflow', { width: '8rem', from: 900, hint: 'policy applied when the subscriber is too slow' }),
  count('out/s', 'messages', { from: 640 }),
  bad('lost/s', 'lost', { from: 420 }),
];

/** Shows the number of responses that a service delivered to subscribers. Shows a dash for a queue. */
export const Delivered = ({ row }: { readonly row: ServiceRow }) =>
  row.kind === 'queue' ? <span class="quiet">–</span> : <Count count={row.messagesOut} />;

export const ErrorRate = ({ row: { recentRequests, errorPercent } }: { readonly row: ServiceRow }) =>
  errorPercent > 0 ? (
    <b class="warning">{units.percent(errorPercent)}</b>
  ) : (
    <span class="quiet">{recentRequests > 0 ? units.percent(0) : '–'}</span>
  );

export const Latency = ({ row }: { readonly row: ServiceRow }) =>
  row.recentResponses > 0 ? <span>{units.ms(row.latencyMs)}</span> : <span class="quiet">–</span>;

export const serviceColumns: readonly GridColumn<ServiceRow>[] = [
  text('code', 'from', {
    width: '8rem',
    from: 420,
    value: (row) => (row.kind === 'queue' ? <span class="quiet">queue</span> : codesOf(row)),
  }),
  {
    title: 'name',
    member: 'name',
    value: (row) => <a href={serviceAddress(row)}>{row.name}</a>,
  },
  count('subscribers', 'subscribers', { width: '8rem', from: 760 }),
  count('upstream', 'upstreams', { width: '6.5rem', from: 1200, hint: 'upstream subscriptions to providers' }),
  {
    title: 'sharing',
    width: '6.5rem',
    numeric: true,
    from: 860,
    hint: 'subscribers per upstream subscription',
    value: sharingText,
  },
  count('in/s', 'messagesIn', { from: 1100 }),
  count('out/s', 'messagesOut', { from: 640, value: (row) => <Delivered row={row} /> }),
  count('errors', 'errorPercent', {
    hint: 'failed and unanswered requests in the last minute',
    value: (row) => <ErrorRate row={row} />,
  }),
  count('latency', 'latencyMs', {
    width: '6.25rem',
    hint: 'mean time to the first response in the last minute',
    value: (row) => <Latency row={row} />,
  }),
  count('retained', 'retainedBytes', {
    width: '6.75rem',
    from: 1020,
    hint: 'memory of the retained responses',
    value: ({ retainedBytes }) => (retainedBytes === 0 ? <Count count={0} /> : bytesText(retainedBytes)),
  }),
  bad('stale', 'stale', { width: '5.25rem', from: 540 }),
  bad('lost/s', 'lost', { from: 940 }),
];
