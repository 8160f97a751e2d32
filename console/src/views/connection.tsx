import { counted } from '@trunkline/dispatcher/internal/words';
import { Action } from '../action.js';
import { channelColumns } from '../columns.js';
import { act } from '../dispatcher.js';
import { moment } from '../format.js';
import { Grid, type GridAnswer } from '../grid.js';
import { adjust, pinnedInstance, type Route, usePin } from '../route.js';
import type { ConnectionRow } from '../rows.js';
import { Unavailable } from '../status.js';
import { readConnection } from '../subjects.js';
import { type Me, useView } from '../view.js';

/** The page of one AMQP connection and its channels. */
export function ConnectionPage({ route, me }: { readonly route: Route; readonly me: Me }) {
  const id = Number(route.query.get('id'));
  const { answer, error } = useView<GridAnswer<ConnectionRow>>({ show: 'connections', where: `id == ${id}`, limit: 1 });
  const connection = answer?.items[0];
  usePin(route, connection?.instance);
  if (answer === undefined) return <Unavailable error={error} />;
  if (connection === undefined || connection.instance !== (pinnedInstance(route) ?? connection.instance))
    return <p class="empty">Connection {id} is closed.</p>;
  const { name, client, user, vhost, since, state } = connection;
  return (
    <section class="list" aria-labelledby="title">
      <div class="bar">
        <h2 id="title">
          {name} <span class="quiet">connection {id}</span>
        </h2>
        {me.rights.includes('kick') && (
          <Action
            name="Close connection"
            read={() => readConnection(connection)}
            question={({ unacknowledged }: ConnectionRow) => (
              <p>
                Close the connection of {client || name}? Its {counted(unacknowledged, 'unacknowledged message')} will
                be redelivered. Most clients reconnect automatically.
              </p>
            )}
            run={async ({ instance }) => {
              const { closed } = await act<{ closed: boolean }>({ do: 'closeConnection', connection: id, instance });
              return closed ? 'Connection closed.' : 'The connection was already closed.';
            }}
          />
        )}
      </div>
      <p>
        {client && `${client}, `}
        {user} in virtual host {vhost} since {moment(since)}.{' '}
        {state !== 'running' && <b class="alarm">The connection is {state}.</b>}
      </p>
      <Grid
        label="channels"
        question={{ show: 'channels', where: `connection == ${id}` }}
        columns={channelColumns}
        rowKey={({ number }) => String(number)}
        sort={route.query.get('sort') ?? 'number'}
        onSort={(sort) => adjust(route, { sort })}
        empty={<p>No open channels.</p>}
      />
    </section>
  );
}
