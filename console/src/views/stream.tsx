import { compactText, counted } from '@trunkline/dispatcher/internal/words';
import { useRef } from 'preact/hooks';
import { Params, Status } from '../columns.js';
import { Curves } from '../curves.js';
import { units } from '../format.js';
import { useRate } from '../rate.js';
import { addressOf, type Route } from '../route.js';
import type { StreamRow, SubscriberRow } from '../rows.js';
import { Missing } from '../status.js';
import { useView } from '../view.js';
import { Watch } from './watch.js';

/** Maximum number of subscribers fetched for the diagram of a stream. */
const LIMIT = 2000;
/** Maximum number of subscribers listed by name in each box of the diagram. */
const NAMED = 12;

interface StreamAnswer {
  readonly stream: StreamRow;
  readonly items: readonly SubscriberRow[];
  readonly total: number;
  readonly missing?: readonly string[];
}

/** Returns the inputs that name the stream of a link, or undefined if the link is damaged. */
function subjectOf({ query }: Route): object | undefined {
  const [line, code, params] = ['line', 'code', 'params'].map((name) => query.get(name) ?? '');
  if (!/^\d+$/.test(code || line!)) return undefined;
  if (code === '') return { line: Number(line), node: query.get('node') ?? undefined };
  try {
    return { code: Number(code), ...(params === '' ? {} : { params: JSON.parse(params!) as unknown }) };
  } catch {
    return undefined;
  }
}

/** The page of one stream, with a diagram of its providers and its subscribers, grouped by filter. */
export function StreamPage({ route }: { readonly route: Route }) {
  const subject = subjectOf(route);
  const { answer, error } = useView<StreamAnswer>(
    subject && {
      show: 'stream',
      ...subject,
      rates: true,
      sort: 'lane',
      limit: LIMIT,
    },
  );
  if (subject === undefined) {
    return (
      <p class="empty">
        This link is incomplete. Find the stream in the <a href={addressOf('streams')}>list of streams</a>.
      </p>
    );
  }
  if (answer === undefined) {
    return error === '' ? null : (
      <div class="empty">
        <p>This stream has no subscribers at the moment.</p>
        <p class="quiet">{error}</p>
      </div>
    );
  }
  const { stream } = answer;
  return (
    <>
      <section aria-labelledby="title">
        <h2 id="title">
          {stream.service} <span class="quiet">{stream.code}</span>
        </h2>
        <Missing nodes={answer.missing} />
        <StreamMap key={`${stream.node} ${stream.line}`} answer={answer} />
      </section>
      <Watch key={`${stream.code} ${stream.params}`} stream={stream} />
    </>
  );
}

interface LaneOfMap {
  readonly lane: string;
  readonly members: readonly SubscriberRow[];
}

function lanesOf(items: readonly SubscriberRow[]): LaneOfMap[] {
  const lanes = new Map<string, SubscriberRow[]>();
  for (const item of items) {
    const lane = `${item.lane} ${item.node ?? ''}`.trimEnd();
    const members = lanes.get(lane);
    if (members === undefined) lanes.set(lane, [item]);
    else members.push(item);
  }
  return [...lanes].map(([lane, members]) => ({ lane, members })).sort((a, b) => b.members.length - a.members.length);
}

function StreamMap({ answer }: { readonly answer: StreamAnswer }) {
  const { stream, items, total } = answer;
  const { upstreams, subscribers } = stream;
  const messagesIn = useRate(stream.messagesIn);
  const lanes = lanesOf(items);
  const map = useRef<HTMLDivElement>(null);
  const sources = upstreams.length === 0 ? ['none'] : upstreams.map(({ provider }) => provider);
  const links = [
    ...sources.map((provider) => [`provider ${provider}`, 'request'] as const),
    ...lanes.map(({ lane }) => ['request', `lane ${lane}`] as const),
  ];
  return (
    <div class="map" ref={map}>
      <Curves within={map} links={links} shape={String(lanes.map(({ members }) => members.length))} />
      <ul class="column" aria-label="providers">
        {upstreams.map(({ provider, state }) => (
          <li class={state === 'live' ? 'box' : 'box attention'} key={provider} data-end={`provider ${provider}`}>
            <b>{provider}</b>
            <span class={state === 'live' ? 'quiet' : 'alarm'}>{state}</span>
          </li>
        ))}
        {upstreams.length === 0 && (
          <li class="box attention" data-end="provider none">
            <b class="alarm">no provider</b>
            <span>waiting for a provider to connect</span>
          </li>
        )}
      </ul>
      <div class="column">
        <div class={stream.status === 'live' ? 'box request' : 'box request attention'} data-end="request">
          <Params text={stream.params} />
          <Status row={stream} />
          {stream.reason !== '' && <span>{stream.reason}</span>}
          <span>{messagesIn === undefined ? '–' : units.count(messagesIn)} in/s</span>
          <span class="quiet">{counted(subscribers, 'subscriber')}</span>
          {stream.queryRuns + stream.safetyReruns > 0 && (
            <>
              <span class="quiet">
                {counted(stream.queryRuns, 'run')}, {counted(stream.safetyReruns, 'safety rerun')}
              </span>
              <span class="quiet">last run {units.ms(stream.lastRunMs)}</span>
            </>
          )}
          {stream.owner !== undefined && <span class="quiet">owner {stream.owner}</span>}
        </div>
      </div>
      <ul class="column" aria-label="lanes">
        {lanes.map(({ lane, members }) => (
          <Lane key={lane} lane={lane} members={members} messagesIn={messagesIn} />
        ))}
        {total > items.length && <li class="quiet">and {counted(total - items.length, 'subscriber')} more</li>}
      </ul>
    </div>
  );
}

function Lane({ lane, members, messagesIn }: LaneOfMap & { readonly messagesIn: number | undefined }) {
  const [first] = members;
  const { filter, group, rate, messages, node, return: returned } = first!;
  const how = [
    returned === 'broadcast' ? '' : returned,
    group === '' ? '' : `group ${group}`,
    rate === 0 ? '' : `at most ${rate}/s`,
    node === undefined ? '' : `on ${node}`,
  ].filter(Boolean);
  const slow = members.some(({ behind, lost }) => behind || lost > 0);
  const part = messagesIn === undefined || messagesIn < Math.max(1, messages) ? '' : ` of ${units.count(messagesIn)}`;
  return (
    <li class={slow ? 'box attention' : 'box'} data-end={`lane ${lane}`}>
      {filter === '' ? <span>no filter</span> : <code>{filter}</code>}
      <span class="quiet">
        {filter === '' ? units.count(messagesIn ?? messages) : `${compactText(messages)}${part}`}/s
        {how.length > 0 && `, ${how.join(', ')}`}
      </span>
      <ul>
        {members.slice(0, NAMED).map(({ session, name, behind, lost }) => (
          <li key={session}>
            <a href={addressOf('session', { id: session, node })}>{name || session}</a>
            {behind && <b class="alarm"> behind</b>}
            {lost > 0 && <b class="alarm"> losing {compactText(lost)}/s</b>}
          </li>
        ))}
        {members.length > NAMED && <li class="quiet">and {counted(members.length - NAMED, 'session')} more</li>}
      </ul>
    </li>
  );
}
