import type { Overview, Trouble } from '@trunkline/dispatcher/internal';
import { counted, durationText } from '@trunkline/dispatcher/internal/words';
import { Action } from '../action.js';
import { act } from '../dispatcher.js';
import { addressOf } from '../route.js';
import type { SessionRow } from '../rows.js';
import { Badge, Icon } from '../status.js';
import { readSession, type SessionName } from '../subjects.js';
import { type Me, useOutdated } from '../view.js';

/** The health summary and the current problems, most severe first. */
export function Problems({ overview, me }: { readonly overview: Overview; readonly me: Me }) {
  const { items, total, state, parts } = overview;
  const isHealthy = state === 'ok' || state === 'info';
  const isOutdated = useOutdated();
  return (
    <section aria-labelledby="problems">
      <div class="summary">
        <Icon tone={isOutdated ? 'neutral' : isHealthy ? 'ok' : (state ?? 'warning')} />
        <h2 id="problems">
          {isOutdated ? 'The current state is unknown' : isHealthy ? 'Everything is healthy' : 'Problems'}
        </h2>
        <p class="quiet">{parts.map(({ text }) => text).join('; ')}</p>
      </div>
      {items.length > 0 && (
        <ul class="problems card">
          {items.map((problem) => (
            <li
              key={`${problem.node} ${problem.kind} ${problem.kind === 'incomplete' ? problem.advice : problem.cause} ${problem.code} ${problem.session} ${problem.group} ${problem.cause ?? problem.code ?? problem.session ?? problem.where ?? problem.text}`}
            >
              <Badge tone={problem.severity!}>
                <Icon tone={problem.severity!} /> {problem.severity}
              </Badge>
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
    ...(since === 0 ? [] : [`began ${durationText(date - since)} ago`]),
    ...(subscribers > 0 && kind !== 'behind' ? [`affects ${counted(subscribers, 'subscriber')}`] : []),
  ];
  return (
    <div class="text">
      <p>
        <b>{text}</b> {facts.length > 0 && `(${facts.join(', ')})`}
      </p>
      <p class="quiet">{advice}</p>
    </div>
  );
}

/** The list page that shows details for each kind of problem. */
const lists: Partial<Record<Trouble['kind'], string>> = {
  store: 'queues',
  damaged: 'queues',
  audit: 'configuration',
  away: 'providers',
  node: 'nodes',
  link: 'nodes',
  configuration: 'configuration',
};

const queueKinds: readonly Trouble['kind'][] = ['full', 'stuck', 'failing', 'unread', 'dead', 'orphaned', 'backlog'];

/** The causes of failures whose code is always that of an existing queue. */
const queueCauses: readonly Trouble['cause'][] = ['queue_full', 'queue_overflow', 'queue_expired', 'queue_discarded'];

const failurePages = ['queues', 'services', 'streams', 'sessions', 'providers', 'nodes', 'audit'];

/** Buttons for a problem, limited to the actions that the user is permitted to run. */
function ProblemActions({ problem: trouble, me }: { readonly problem: Trouble; readonly me: Me }) {
  const { kind, code, session, instance, node } = trouble;
  if (kind === 'behind') {
    return (
      <div class="buttons">
        <a class="button" href={addressOf('session', { id: session, instance, node })}>
          Details
        </a>
        {me.rights.includes('kick') && <Kick session={{ id: session!, instance: instance!, node }} />}
      </div>
    );
  }
  if (kind === 'calls' || kind === 'errors') {
    return (
      <div class="buttons">
        <a class="button" href={addressOf('service', { from: code, to: trouble.lastCode })}>
          Details
        </a>
      </div>
    );
  }
  if (queueKinds.includes(kind) || (code !== undefined && queueCauses.includes(trouble.cause))) {
    return (
      <div class="buttons">
        <a class="button" href={addressOf('queue', { code })}>
          Details
        </a>
      </div>
    );
  }
  // The command of a failure or a memory shortage names the list with its details, which is also a page.
  const isNamed = kind === 'failure' || kind === 'memory';
  const list = isNamed ? failurePages.find((page) => trouble.command.split(' ')[1] === page) : lists[kind];
  if (isNamed && (list === undefined || (list === 'audit' && !me.rights.includes('audit')))) return null;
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
export function Kick({ session }: { readonly session: SessionName }) {
  return (
    <Action
      name="Close session"
      read={() => readSession(session)}
      question={({ id, name, user, requests, consumers, provider }: SessionRow) => (
        <>
          <p>
            Close session {id} permanently? The client receives no more messages and does not reconnect automatically.
          </p>
          <p class="quiet">
            {name || '(no name)'}
            {user !== '' && `, user ${user}`}: {counted(requests, 'subscription')}, {counted(consumers, 'queue')}
            {provider && ', also a provider'}.
          </p>
        </>
      )}
      run={async ({ id, instance }) => {
        const { kicked } = await act<{ kicked: boolean }>({ do: 'kick', session: id, instance, node: session.node });
        return kicked ? 'Session closed.' : 'The session was already closed.';
      }}
    />
  );
}
