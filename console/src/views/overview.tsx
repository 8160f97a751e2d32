import type { Overview, Trouble } from '@trunkline/dispatcher';
import { compactText, counted, durationText, factorText } from '@trunkline/dispatcher/words';
import { Action } from '../action.js';
import { ServiceChart } from '../chart.js';
import { Bad, codesOf, Delivered } from '../columns.js';
import { act } from '../dispatcher.js';
import { serviceKey } from '../history.js';
import { Command } from '../parts.js';
import { addressOf } from '../route.js';
import type { ServiceRow } from '../rows.js';
import { type Me, useView } from '../view.js';

/** Number of services on the overview page, the busiest first. */
const SHOWN = 24;

export function OverviewPage({ me }: { readonly me: Me }) {
  const { answer: overview } = useView<Overview>({ show: 'overview' });
  const { answer } = useView<{ items: ServiceRow[]; total: number }>(
    {
      show: 'services',
      sort: '-messagesOut',
      where: 'subscribers > 0 || streams > 0 || messagesIn > 0',
      rates: true,
      limit: SHOWN,
    },
    '2s',
  );
  return (
    <>
      <Problems overview={overview} me={me} />
      <section aria-labelledby="services">
        <h2 id="services">Services</h2>
        {answer !== undefined && answer.items.length === 0 && (
          <div class="empty">
            <p>There are no subscribers yet. To subscribe to a service, run:</p>
            <Command text="npx trunkline sub 2001 --params '{&quot;intervalMs&quot;:1000}'" />
          </div>
        )}
        {answer !== undefined && answer.items.length > 0 && (
          <table class="services">
            <thead>
              <tr>
                <th scope="col">name</th>
                <th scope="col" class="trend">
                  rate (10 min)
                </th>
                <th scope="col" class="number wide-only">
                  subscribers
                </th>
                <th scope="col" class="number">
                  sharing
                </th>
                <th scope="col" class="number wide-only">
                  in/s
                </th>
                <th scope="col" class="number">
                  out/s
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
                <Service key={serviceKey(row)} row={row} />
              ))}
            </tbody>
          </table>
        )}
        {answer !== undefined && answer.total > SHOWN && (
          <a href={addressOf('services')}>all {answer.total} active services</a>
        )}
      </section>
    </>
  );
}

function Service({ row }: { readonly row: ServiceRow }) {
  const { name, subscribers, upstreams, messagesIn, stale, lost, from, to, kind } = row;
  const address = kind === 'queue' ? addressOf('queue', { code: from }) : addressOf('service', { from, to });
  return (
    <tr>
      <td>
        <a href={address}>{name}</a> <span class="quiet">{codesOf(row)}</span>
      </td>
      <td class="trend">
        <ServiceChart service={serviceKey(row)} small />
      </td>
      <td class="number wide-only">{compactText(subscribers)}</td>
      <td
        class="number"
        title={`${counted(subscribers, 'subscriber')}, ${counted(upstreams, 'upstream subscription')}`}
      >
        {kind === 'queue' ? <span class="quiet">queue</span> : factorText(subscribers, upstreams)}
      </td>
      <td class="number wide-only">{compactText(messagesIn)}</td>
      <td class="number">
        <Delivered row={row} />
      </td>
      <td class="number">
        <Bad count={stale} />
      </td>
      <td class="number wide-only">
        <Bad count={lost} />
      </td>
    </tr>
  );
}

function Problems({ overview, me }: { readonly overview: Overview | undefined; readonly me: Me }) {
  if (overview === undefined) return null;
  const { items, total } = overview;
  return (
    <section aria-labelledby="problems">
      <h2 id="problems">Problems</h2>
      {items.length === 0 ? (
        <p class="quiet">No problems.</p>
      ) : (
        <ul class="problems">
          {items.map((problem) => (
            <li
              key={`${problem.node} ${problem.kind} ${problem.code} ${problem.session} ${problem.group} ${problem.code ?? problem.session ?? problem.text}`}
            >
              <ProblemText problem={problem} date={overview.date} />
              <ProblemActions problem={problem} me={me} />
            </li>
          ))}
        </ul>
      )}
      {total > items.length && <p class="quiet">and {total - items.length} more</p>}
    </section>
  );
}

function ProblemText({ problem: trouble, date }: { readonly problem: Trouble; readonly date: number }) {
  const { text, since, subscribers, advice, kind } = trouble;
  const facts = [
    ...(since === 0 ? [] : [`for ${durationText(date - since)}`]),
    ...(subscribers > 0 && kind !== 'behind' ? [`affects ${counted(subscribers, 'subscriber')}`] : []),
  ];
  return (
    <div>
      <p>
        <b>{text}</b> {facts.join(', ')}
      </p>
      <p class="quiet">{advice}</p>
    </div>
  );
}

/** The list page that shows details for each kind of problem. */
const lists: Partial<Record<Trouble['kind'], string>> = { store: 'queues', away: 'providers', node: 'nodes' };

/** Buttons for a problem, limited to the actions that the user is permitted to run. */
function ProblemActions({ problem: trouble, me }: { readonly problem: Trouble; readonly me: Me }) {
  const { kind, code, session, node } = trouble;
  if (kind === 'behind') {
    return (
      <div class="buttons">
        <a class="button" href={addressOf('session', { id: session, node })}>
          Details
        </a>
        {me.rights.includes('kick') && <Kick session={session!} node={node} what={trouble.text} />}
      </div>
    );
  }
  if (kind === 'failing' || kind === 'unread' || kind === 'dead') {
    return (
      <div class="buttons">
        <a class="button" href={addressOf('queue', { code })}>
          Details
        </a>
      </div>
    );
  }
  const list = lists[kind];
  const streams =
    trouble.line === undefined
      ? addressOf('streams', { find: trouble.where })
      : addressOf('stream', { line: trouble.line, node });
  const address = list === undefined ? streams : addressOf(list);
  return (
    <div class="buttons">
      <a class="button" href={address}>
        {kind === 'stale' || kind === 'unserved' ? 'Affected streams' : 'Details'}
      </a>
    </div>
  );
}

/** A button that closes a session permanently. */
export function Kick({
  session,
  node,
  what,
}: {
  readonly session: number;
  readonly node: string | undefined;
  readonly what: string;
}) {
  return (
    <Action
      name="Close session"
      question={
        <>
          <p>
            Close session {session} permanently? The client receives no more messages and does not reconnect
            automatically.
          </p>
          <p class="quiet">{what}</p>
        </>
      }
      run={async () => {
        const { kicked } = await act<{ kicked: boolean }>({ do: 'kick', session, node });
        return kicked ? 'Session closed.' : 'The session was already closed.';
      }}
    />
  );
}
