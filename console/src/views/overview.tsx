import type { Overview } from '@trunkline/dispatcher/internal';
import { bytesText, compactText, counted, sharingNote, sharingText } from '@trunkline/dispatcher/internal/words';
import { type ChartDefinition, Charts, Sparkline } from '../chart.js';
import { Bad, codesOf, Delivered, ErrorRate, Latency, serviceAddress, serviceKey } from '../columns.js';
import { moment, type Unit, units } from '../format.js';
import type { GridAnswer } from '../grid.js';
import { latest, type Recording, rangeOf, useEvents, useRecording } from '../history.js';
import { addressOf, type Route } from '../route.js';
import type { EventRow, HistoryAnswer, Metric, ServiceRow } from '../rows.js';
import { Icon, Missing, Tile, type Tone } from '../status.js';
import { type Me, useView } from '../view.js';
import { Problems } from './problems.js';

/** Number of services on the overview page, the busiest first. */
const SERVICES_SHOWN = 12;
const EVENTS_SHOWN = 10;

export const responsesChart: ChartDefinition = {
  title: 'Responses',
  unit: 'rate',
  lines: [
    ['messagesIn', 'from providers', 'second'],
    ['messagesOut', 'to subscribers', 'first'],
    ['lost', 'lost', 'critical'],
  ],
};
export const subscriptionsChart: ChartDefinition = {
  title: 'Subscriptions',
  unit: 'count',
  lines: [
    ['subscribers', 'subscribers', 'first'],
    ['upstreams', 'upstream', 'second'],
    ['stale', 'stale streams', 'critical'],
  ],
};
const charts: readonly ChartDefinition[] = [
  responsesChart,
  subscriptionsChart,
  {
    title: 'Queue messages',
    unit: 'rate',
    lines: [
      ['published', 'published', 'second'],
      ['acknowledged', 'acknowledged', 'first'],
    ],
  },
  { title: 'Queue backlog', unit: 'count', lines: [['backlog', 'not started', 'third']] },
  { title: 'CPU', unit: 'percent', lines: [['cpu', 'of one core', 'first']] },
  { title: 'Memory', unit: 'bytes', lines: [['memoryBytes', 'used', 'first']] },
];

export function OverviewPage({ route, me }: { readonly route: Route; readonly me: Me }) {
  const { answer: overview } = useView<Overview>({ show: 'overview' });
  const recording = useRecording('total', rangeOf(route));
  const events = useEvents();
  if (overview === undefined) return null;
  return (
    <>
      <Problems overview={overview} me={me} />
      <Figures overview={overview} inCluster={me.node !== undefined} />
      <Charts route={route} definitions={charts} recording={recording} events={events?.items} />
      <div class="split">
        <BusiestServices />
        <RecentEvents events={events} />
      </div>
    </>
  );
}

function Figures({ overview, inCluster }: { readonly overview: Overview; readonly inCluster: boolean }) {
  // The tiles have their own short range, so that they stay current while the charts show a whole day.
  const now: Recording | undefined = useRecording('total', '1m');
  const value = (metric: Metric, unit: Unit) => {
    const found = latest(now, metric);
    return found === undefined ? undefined : units[unit](found);
  };
  const [used, limit, stored, free] = (['memoryBytes', 'memoryLimit', 'storeBytes', 'diskFree'] as const).map((name) =>
    latest(now, name),
  );
  const worst = inCluster ? 'busiest node' : undefined;
  const isSlow = (latest(now, 'loopDelayMs') ?? 0) > 250;
  return (
    <dl class="tiles">
      <Tile
        label="Subscribers"
        value={compactText(overview.subscribers)}
        note={`on ${counted(overview.streams, 'stream')}`}
      />
      <Tile label="Sharing" value={sharingText(overview)} note={sharingNote(overview)} />
      <Tile label="Calls saved" value={compactText(overview.callsSaved ?? 0)} note="since startup" />
      <Tile label="Connections" value={value('connections', 'count')} note="native and AMQP" />
      <Tile label="CPU" value={value('cpu', 'percent')} note={worst ?? 'of one core'} />
      <Tile
        label="Event-loop delay"
        value={value('loopDelayMs', 'ms')}
        note={worst ?? 'longest in 5 s'}
        tone={isSlow ? 'warning' : undefined}
      />
      <Tile
        label="Memory"
        value={value('memoryBytes', 'bytes')}
        note={limit === undefined ? '' : `of ${bytesText(limit)}`}
        share={limit === undefined ? undefined : (used ?? 0) / limit}
      />
      <Tile
        label="Disk"
        value={value('storeBytes', 'bytes')}
        note={free === undefined ? (used === undefined ? '' : 'no data directory') : `${bytesText(free)} free`}
        share={free === undefined ? undefined : (stored ?? 0) / ((stored ?? 0) + free || 1)}
      />
    </dl>
  );
}

function BusiestServices() {
  const where = 'subscribers > 0 || streams > 0 || messagesIn > 0 || recentRequests > 0';
  const query = { show: 'services', sort: '-messagesOut', where, rates: true, limit: SERVICES_SHOWN };
  const { answer } = useView<GridAnswer<ServiceRow>>(query, '2s');
  const of = answer?.items.map(serviceKey).sort().join() ?? '';
  const trends = { show: 'history', of, range: '10m', metrics: 'messagesOut,published' };
  const { answer: history } = useView<HistoryAnswer>(of === '' ? undefined : trends, '5s');
  return (
    <section aria-labelledby="services">
      <div class="bar">
        <h2 id="services">Busiest services</h2>
        <a href={addressOf('services')}>All services</a>
      </div>
      <div class="card">
        {answer?.items.length === 0 && (
          <p class="empty">
            There are no subscribers yet. <a href={addressOf('try')}>Try a service</a> to see it here.
          </p>
        )}
        {answer !== undefined && answer.items.length > 0 && (
          <table class="services">
            <thead>
              <tr>
                <th scope="col">name</th>
                <th scope="col" class="trend">
                  last 10 min
                </th>
                <th scope="col" class="number wide-only">
                  subscribers
                </th>
                <th scope="col" class="number wide-only">
                  sharing
                </th>
                <th scope="col" class="number">
                  out/s
                </th>
                <th scope="col" class="number wide-only">
                  errors
                </th>
                <th scope="col" class="number wide-only">
                  latency
                </th>
                <th scope="col" class="number">
                  stale
                </th>
                <th scope="col" class="number wide-only">
                  lost/s
                </th>
              </tr>
            </thead>
            <tbody>
              {answer.items.map((row) => (
                <Service key={serviceKey(row)} row={row} trend={history?.items[serviceKey(row)]} />
              ))}
            </tbody>
          </table>
        )}
      </div>
    </section>
  );
}

function Service({ row, trend }: { readonly row: ServiceRow; readonly trend: Recording['metrics'] | undefined }) {
  const { name, subscribers, stale, lost, kind } = row;
  return (
    <tr>
      <td>
        <a href={serviceAddress(row)}>{name}</a> <span class="quiet">{kind === 'queue' ? 'queue' : codesOf(row)}</span>
      </td>
      <td class="trend">
        <Sparkline
          points={trend?.messagesOut ?? trend?.published}
          label={kind === 'queue' ? 'published' : 'delivered'}
        />
      </td>
      <td class="number wide-only">{compactText(subscribers)}</td>
      <td class="number wide-only">{sharingText(row)}</td>
      <td class="number">
        <Delivered row={row} />
      </td>
      <td class="number wide-only">
        <ErrorRate row={row} />
      </td>
      <td class="number wide-only">
        <Latency row={row} />
      </td>
      <td class="number">
        <Bad count={stale} />
      </td>
      <td class="number wide-only">
        <Bad count={lost} tone="critical" />
      </td>
    </tr>
  );
}

function RecentEvents({ events }: { readonly events: GridAnswer<EventRow> | undefined }) {
  return (
    <section aria-labelledby="timeline">
      <div class="bar">
        <h2 id="timeline">Timeline</h2>
        <a href={addressOf('events')}>All events</a>
      </div>
      <Missing nodes={events?.missing} />
      <ol class="timeline card">
        {events?.items.slice(0, EVENTS_SHOWN).map(({ time, severity, text, count, node }) => (
          <li key={`${node} ${time} ${text}`}>
            <Icon tone={severity as Tone} />
            <span class="quiet">{moment(time)}</span>
            <span>
              {text}{' '}
              <span class="quiet">
                {count > 1 && `${count} times `}
                {node !== undefined && `reported by ${node}`}
              </span>
            </span>
          </li>
        ))}
      </ol>
    </section>
  );
}
