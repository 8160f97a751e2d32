import {
  callsSaved,
  compactText,
  counted,
  exactText,
  sharingNote,
  sharingText,
} from '@trunkline/dispatcher/internal/words';
import { useState } from 'preact/hooks';
import { Action } from '../action.js';
import { type ChartDefinition, Charts } from '../chart.js';
import { codesOf, serviceKey } from '../columns.js';
import { act } from '../dispatcher.js';
import { moment, units } from '../format.js';
import type { GridAnswer } from '../grid.js';
import { rangeOf, useRecording, useServiceEvents } from '../history.js';
import { addressOf, type Route } from '../route.js';
import type { ServiceRow, StreamRow } from '../rows.js';
import { Tile } from '../status.js';
import { type Me, useView } from '../view.js';
import { responsesChart, subscriptionsChart } from './overview.js';

const chartsOf = (scope: string): readonly ChartDefinition[] => [
  {
    title: 'Requests',
    unit: 'rate',
    lines: [
      ['answered', 'answered', 'first'],
      ['failed', 'failed', 'critical'],
      ['unanswered', 'unanswered', 'third'],
    ],
  },
  { title: 'Error rate', unit: 'percent', lines: [['errorPercent', `over a minute${scope}`, 'critical']] },
  { title: 'Time to first response', unit: 'ms', lines: [['latencyMs', `mean over a minute${scope}`, 'first']] },
  responsesChart,
  subscriptionsChart,
  { title: 'Retained memory', unit: 'bytes', lines: [['retainedBytes', 'retained', 'first']] },
];
const charts = chartsOf('');
/** Unlike the tiles, these charts do not average over the nodes. */
const clusterCharts = chartsOf(', worst node');

/** The page of one service: its traffic, and how well its subscribers share upstream subscriptions. */
export function ServicePage({ route, me }: { readonly route: Route; readonly me: Me }) {
  const from = Number(route.query.get('from'));
  const to = Number(route.query.get('to') ?? from);
  const { answer } = useView<GridAnswer<ServiceRow>>({
    show: 'services',
    where: `from == ${from} && to == ${to}`,
    limit: 1,
  });
  const row = answer?.items[0];
  const key = serviceKey({ from, to });
  const recording = useRecording(key, rangeOf(route));
  const events = useServiceEvents(key);
  if (answer === undefined) return null;
  if (row === undefined) return <p class="empty">Service not found. The configuration may have changed.</p>;
  const { name, serves, stale, lost } = row;
  const hasCommands = serves === 'commands';
  const hasCache = row.cache !== 'off';
  const hasQueries = row.queryRuns + row.safetyReruns > 0;
  return (
    <>
      <section aria-labelledby="title">
        <div class="bar">
          <h2 id="title">
            {name}{' '}
            <span class="quiet">
              {codesOf(row)}
              {hasCommands && ', commands'}
            </span>
          </h2>
          <a class="button" href={addressOf('streams', { find: `code >= ${from} && code <= ${to}` })}>
            Show streams
          </a>
          <a class="button" href={addressOf('try', { code: from })}>
            Try it
          </a>
          {(hasCache || hasQueries) && me.rights.includes('reload') && (
            <Invalidate key={from} from={from} to={to} hasQueries={hasQueries} />
          )}
        </div>
        <dl class="tiles">
          <RequestTiles row={row} />
          {hasCommands ? <CommandTiles row={row} /> : <SharingTiles row={row} />}
          {hasQueries && <QueryTiles row={row} />}
          {hasCache && <Tile label="Cached answers" value={compactText(row.cachedAnswers)} />}
          <Tile label="Stale streams" value={compactText(stale)} tone={stale > 0 ? 'warning' : undefined} />
          <Tile
            label="Lost responses"
            value={compactText(lost)}
            note="since startup"
            tone={lost > 0 ? 'critical' : undefined}
          />
        </dl>
        {row.lastError !== '' && (
          <p class="quiet">
            {counted(row.requestsFailed, 'request has', 'requests have')} failed since startup, most recently with{' '}
            <code>{row.lastError}</code> at {moment(row.lastErrorAt)}.
          </p>
        )}
      </section>
      <Charts
        route={route}
        definitions={me.node === undefined ? charts : clusterCharts}
        recording={recording}
        events={events}
      />
      {!hasCommands && <Sharing from={from} to={to} />}
    </>
  );
}

function RequestTiles({ row }: { readonly row: ServiceRow }) {
  const { recentRequests, recentResponses, errorPercent, latencyMs } = row;
  return (
    <>
      <Tile
        label="Errors"
        value={recentRequests > 0 ? units.percent(errorPercent) : undefined}
        note={`of ${compactText(recentRequests)} in the last minute`}
        tone={errorPercent > 0 ? 'warning' : undefined}
      />
      <Tile
        label="Latency"
        value={recentResponses > 0 ? units.ms(latencyMs) : undefined}
        note="to the first response"
      />
    </>
  );
}

function QueryTiles({ row: { queryRuns, safetyReruns, queryRunMs } }: { readonly row: ServiceRow }) {
  return (
    <>
      <Tile label="Query runs" value={compactText(queryRuns)} note={`and ${counted(safetyReruns, 'safety rerun')}`} />
      <Tile label="Run duration" value={units.ms(queryRunMs / (queryRuns + safetyReruns))} note="mean since startup" />
    </>
  );
}

interface InvalidateProps {
  readonly from: number;
  readonly to: number;
  readonly hasQueries: boolean;
}

/** A button that invalidates the queries or cached answers of one service code. For a range, the dialog asks which. */
function Invalidate({ from, to, hasQueries }: InvalidateProps) {
  const [code, setCode] = useState(String(from));
  const run = async () => {
    const number = Number(code);
    if (!(number >= from && number <= to)) throw new Error(`The service code must be from ${from} to ${to}.`);
    const { invalidated, queries } = await act<{ invalidated: number; queries?: number }>({
      do: 'invalidate',
      code: number,
    });
    if (queries !== undefined) return `Invalidated ${counted(queries, 'query stream')}.`;
    return `Removed ${counted(invalidated, 'cached answer')}.`;
  };
  const question = (
    <>
      {hasQueries ? (
        <p>Run the query of service code {code} again for all of its streams?</p>
      ) : (
        <p>Remove all cached answers of service code {code}? The next requests go to a provider.</p>
      )}
      {from < to && (
        <label>
          Service code{' '}
          <input
            type="number"
            min={from}
            max={to}
            value={code}
            onInput={(event) => setCode(event.currentTarget.value)}
          />
        </label>
      )}
    </>
  );
  return <Action name={hasQueries ? 'Invalidate queries' : 'Invalidate cache'} question={question} run={run} />;
}

function SharingTiles({ row }: { readonly row: ServiceRow }) {
  const { subscribers, streams, messagesIn, messagesOut } = row;
  return (
    <>
      <Tile label="Subscribers" value={compactText(subscribers)} note={`on ${counted(streams, 'stream')}`} />
      <Tile label="Sharing" value={sharingText(row)} note={sharingNote(row)} />
      <Tile
        label="Calls saved"
        value={compactText(callsSaved(messagesOut, messagesIn))}
        note={`of ${counted(messagesOut, 'response')}`}
      />
    </>
  );
}

function CommandTiles({ row: { streams, commandsNotStarted, commandsUnknown } }: { readonly row: ServiceRow }) {
  return (
    <>
      <Tile label="Commands" value={compactText(streams)} note="waiting or running" />
      <Tile label="Not started" value={compactText(commandsNotStarted)} note="since startup" />
      <Tile
        label="Unknown outcomes"
        value={compactText(commandsUnknown)}
        note="since startup"
        tone={commandsUnknown > 0 ? 'warning' : undefined}
      />
    </>
  );
}

interface SharingAnswer {
  readonly code: number;
  readonly streams: number;
  readonly examined: number;
  readonly subscribers: number;
  readonly members: readonly {
    readonly name: string;
    readonly values: number;
    readonly upstreams: number;
    readonly saved: number;
  }[];
  readonly together?: { readonly names: readonly string[]; readonly upstreams: number; readonly saved: number };
  readonly writtenDifferently: number;
}

/**
 * Shows which params fields prevent a service's subscribers from sharing upstream subscriptions. If the service has
 * several codes, uses the code of the stream with the most subscribers.
 */
function Sharing({ from, to }: { readonly from: number; readonly to: number }) {
  const { answer: most } = useView<GridAnswer<StreamRow>>(
    { show: 'streams', where: `code >= ${from} && code <= ${to}`, sort: '-subscribers', limit: 1 },
    '10s',
  );
  const code = most?.items[0]?.code;
  const { answer } = useView<SharingAnswer>(code === undefined ? undefined : { show: 'sharing', code }, '5s');
  return (
    <section aria-labelledby="sharing">
      <h2 id="sharing">Sharing analysis</h2>
      {most?.items.length === 0 && <p class="quiet">This service has no subscribers.</p>}
      {answer !== undefined && <SharingSummary sharing={answer} />}
    </section>
  );
}

function SharingSummary({ sharing }: { readonly sharing: SharingAnswer }) {
  const { code, streams, examined, members, together, writtenDifferently } = sharing;
  const [best] = members;
  const names = together?.names ?? (best !== undefined && best.saved > 0 && best.name !== '' ? [best.name] : []);
  const { upstreams, saved } = together ?? best ?? { upstreams: examined, saved: 0 };
  return (
    <>
      {names.length === 0 ? (
        <p>
          Service {code} has {counted(streams, 'stream')}. Omitting a params field would not save any upstream
          subscriptions.
        </p>
      ) : (
        <p class="answer">
          Omitting{' '}
          {names.map((name, index) => (
            <span key={name}>
              {index > 0 && ' and '}
              <code>{name}</code>
            </span>
          ))}{' '}
          would reduce the upstream subscriptions of service {code} from {exactText(examined)} to{' '}
          <b>{exactText(upstreams)}</b> ({exactText(saved)} fewer), if the responses do not depend on it.
        </p>
      )}
      {writtenDifferently > 0 && (
        <p>Streams that differ only in notation, such as 1 and "1": {exactText(writtenDifferently)}.</p>
      )}
      {members.length > 0 && (
        <table class="members card">
          <thead>
            <tr>
              <th scope="col">params field</th>
              <th scope="col" class="number">
                distinct values
              </th>
              <th scope="col" class="number">
                subscriptions without it
              </th>
            </tr>
          </thead>
          <tbody>
            {members.slice(0, 20).map(({ name, values, upstreams: left }) => (
              <tr key={name}>
                <td>{name === '' ? '(entire params)' : <code>{name}</code>}</td>
                <td class="number">{exactText(values)}</td>
                <td class="number">{exactText(left)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </>
  );
}
