import { bytesText, compactText, counted, exactText } from '@trunkline/dispatcher/internal/words';
import { subscriptionColumns } from '../columns.js';
import { moment } from '../format.js';
import { Grid } from '../grid.js';
import { adjust, pinnedInstance, type Route, usePin } from '../route.js';
import type { SessionRow } from '../rows.js';
import { Unavailable } from '../status.js';
import { type Me, useView } from '../view.js';
import { Kick } from './problems.js';

/** The page of one session, with its subscriptions, outbox and lost messages. */
export function SessionPage({ route, me }: { readonly route: Route; readonly me: Me }) {
  const id = Number(route.query.get('id'));
  const named = route.query.get('node') ?? undefined;
  const instance = pinnedInstance(route);
  const question = { show: 'session', id, instance, node: named };
  const { answer, error, errorCode } = useView<{ session: SessionRow }>({ ...question, limit: 1 });
  usePin(route, answer?.session.instance);
  if (answer === undefined) {
    return errorCode === 'PARAMS_INVALID' ? (
      <p class="empty">Session {id} has ended.</p>
    ) : (
      <Unavailable error={error} />
    );
  }
  const { session } = answer;
  const { name, user, role, link, since, consumers, messagesOut, bytesOut, outboxBytes, lost } = session;
  const { node } = session;
  const isMe = me.session === id && me.node === node;
  const who = [user, role].filter(Boolean).join(', ');
  return (
    <section class="list" aria-labelledby="title">
      <div class="bar">
        <h2 id="title">
          {name || '(no name)'}{' '}
          <span class="quiet">
            session {id}
            {node !== undefined && ` on ${node}`}
          </span>
        </h2>
        {me.rights.includes('kick') && !isMe && <Kick session={session} />}
      </div>
      <p>
        {who !== '' && `${who}. `}Connected from {link} since {moment(since)}. Received {compactText(messagesOut)}{' '}
        messages, {bytesText(bytesOut)}.{' '}
        {outboxBytes > 0 && <b class="alarm">{bytesText(outboxBytes)} in the outbox. </b>}
        {lost > 0 && <b class="alarm">{exactText(lost)} responses were lost. </b>}
        {isMe && 'This is the session of this console page.'}
      </p>
      {session.authorization.map(({ code, state, decision, reason, since }) => (
        <p key={`${state} ${code} ${decision} ${since}`}>
          <b class="alarm">
            A request for service {code} {state === 'waiting' ? 'has been waiting since' : 'was refused at'}{' '}
            {moment(since)}:
          </b>{' '}
          {reason} (<code>{decision}</code>).
        </p>
      ))}
      <Grid
        label="subscriptions"
        question={{ ...question, node, rates: true }}
        columns={subscriptionColumns}
        rowKey={({ stream, lane }) => `${stream} ${lane}`}
        sort={route.query.get('sort') ?? '-lost'}
        onSort={(sort) => adjust(route, { sort })}
        empty={
          <p>
            No subscriptions to live services
            {consumers > 0
              ? `. The session reads ${counted(consumers, 'queue or admin view', 'queues or admin views')}`
              : ''}
            .
          </p>
        }
      />
    </section>
  );
}
