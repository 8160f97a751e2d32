import { compactText } from '@trunkline/dispatcher/internal/words';
import { useMemo, useRef } from 'preact/hooks';
import { Curves } from '../curves.js';
import { addressOf } from '../route.js';
import type { BindingRow, ExchangeRow, QueueRow } from '../rows.js';

interface BindingMapProps {
  readonly exchanges: readonly ExchangeRow[];
  readonly bindings: readonly BindingRow[];
  readonly queues: readonly QueueRow[];
  /** Names of the queues that the test message would reach. */
  readonly reached: ReadonlySet<string>;
  /** Whether a search is active. If so, exchanges without a matching binding are hidden. */
  readonly found: boolean;
}

/** One routing key of an exchange, with all bindings that use the key. */
interface BindingRoute {
  readonly key: string;
  readonly to: BindingRow[];
}

const exchangeEnd = (name: string) => `exchange ${name}`;
const queueEnd = (name: string) => `queue ${name}`;
const routeEnd = (source: string, key: string) => `route ${JSON.stringify([source, key])}`;

/** Returns the label of a binding: its routing key, plus its arguments, which a headers exchange matches on. */
function keyOf({ key, arguments: headers }: BindingRow): string {
  return Object.keys(headers).length === 0 ? key : `${key} ${JSON.stringify(headers)}`.trim();
}

/** Lays out exchanges in columns, with source exchanges left of their destinations. Queues follow in binding order. */
function columnsOf(exchanges: readonly ExchangeRow[], bindings: readonly BindingRow[], found: boolean) {
  const routes = new Map<string, Map<string, BindingRoute>>();
  for (const binding of bindings) {
    const { source } = binding;
    const ofSource = routes.get(source) ?? new Map<string, BindingRoute>();
    routes.set(source, ofSource);
    const key = keyOf(binding);
    const route = ofSource.get(key);
    if (route === undefined) ofSource.set(key, { key, to: [binding] });
    else route.to.push(binding);
  }
  const between = bindings.filter(({ to }) => to === 'exchange');
  const depths = new Map<string, number>();
  // Move each destination exchange to the right of its source. The number of passes is limited because bindings can
  // form cycles.
  for (let round = 0; round < Math.min(between.length, 4); round++) {
    for (const { source, destination } of between) {
      depths.set(destination, Math.max(depths.get(destination) ?? 0, Math.min(4, (depths.get(source) ?? 0) + 1)));
    }
  }
  const destinations = new Set(between.map(({ destination }) => destination));
  const columns: ExchangeRow[][] = [];
  for (const exchange of exchanges) {
    const { name } = exchange;
    const isBound = routes.has(name) || destinations.has(name);
    // Hide predeclared exchanges unless they have bindings.
    if (!isBound && (found || name === '' || name.startsWith('amq.'))) continue;
    const depth = depths.get(name) ?? 0;
    columns[depth] ??= [];
    columns[depth].push(exchange);
  }
  const reached = new Set(bindings.filter(({ to }) => to === 'queue').map(({ destination }) => destination));
  return { routes, columns: columns.filter(Boolean), bound: [...reached] };
}

/** A diagram of exchanges, their routing keys and the bound queues. */
export function BindingMap({ exchanges, bindings, queues, reached, found }: BindingMapProps) {
  const map = useRef<HTMLDivElement>(null);
  const { routes, columns, bound } = useMemo(() => columnsOf(exchanges, bindings, found), [exchanges, bindings, found]);
  const links = useMemo(
    () =>
      bindings.map((binding) => {
        const { source, destination, to } = binding;
        return [
          routeEnd(source, keyOf(binding)),
          to === 'queue' ? queueEnd(destination) : exchangeEnd(destination),
        ] as const;
      }),
    [bindings],
  );
  const known = new Map(queues.map((queue) => [queue.amqpName, queue]));
  const unbound = found ? [] : queues.map(({ amqpName }) => amqpName).filter((name) => !bound.includes(name));
  if (columns.length === 0 && bound.length + unbound.length === 0) {
    return <p class="empty">{found ? 'No matches.' : 'No exchanges or queues have been declared yet.'}</p>;
  }
  return (
    <div class="wide">
      <div class="map bindings" ref={map}>
        <Curves within={map} links={links} shape={String(columns.map(({ length }) => length))} />
        {columns.map((column, depth) => (
          <ul class="column" key={depth} aria-label={depth === 0 ? 'exchanges' : 'downstream exchanges'}>
            {column.map((exchange) => (
              <ExchangeBox
                key={exchange.name}
                exchange={exchange}
                routes={[...(routes.get(exchange.name)?.values() ?? [])]}
              />
            ))}
          </ul>
        ))}
        <ul class="column" aria-label="queues">
          {[...bound, ...unbound].map((name) => (
            <QueueBox key={name} name={name} queue={known.get(name)} reached={reached.has(name)} />
          ))}
        </ul>
      </div>
    </div>
  );
}

function ExchangeBox({
  exchange,
  routes,
}: {
  readonly exchange: ExchangeRow;
  readonly routes: readonly BindingRoute[];
}) {
  const { name, type } = exchange;
  return (
    <li class="box" data-end={exchangeEnd(name)}>
      <span>
        <b>{name || '(default)'}</b> <span class="quiet">{type}</span>
      </span>
      {routes.length > 0 && (
        <ul class="routes">
          {routes.map(({ key, to }) => (
            <li key={key} data-end={routeEnd(name, key)}>
              {key === '' ? (
                <span class="quiet">{type === 'fanout' ? 'everything' : 'no key'}</span>
              ) : (
                <code>{key}</code>
              )}
              <span class="leads"> to {to.map(({ destination }) => destination).join(', ')}</span>
            </li>
          ))}
        </ul>
      )}
    </li>
  );
}

interface QueueBoxProps {
  readonly name: string;
  readonly queue: QueueRow | undefined;
  readonly reached: boolean;
}

function QueueBox({ name, queue, reached }: QueueBoxProps) {
  return (
    <li class={reached ? 'box reached' : 'box'} data-end={queueEnd(name)}>
      {queue === undefined ? <b>{name}</b> : <a href={addressOf('queue', { code: queue.code })}>{name}</a>}
      {queue !== undefined && <span class="quiet">{compactText(queue.messages)} waiting</span>}
      {reached && <b>receives the test message</b>}
    </li>
  );
}
