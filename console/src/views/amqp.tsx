import { counted, exactText } from '@trunkline/dispatcher/internal/words';
import type { GridAnswer } from '../grid.js';
import { Find } from '../parts.js';
import { addressOf, adjust, type Route } from '../route.js';
import type { BindingRow, ExchangeRow, QueueRow, VhostRow } from '../rows.js';
import { Unavailable } from '../status.js';
import { type Me, useView } from '../view.js';
import { BindingMap } from './binding-map.js';
import { TestMessage, useTestMessage } from './test-message.js';

const MAX_VHOSTS = 200;
/** Maximum number of bindings in the diagram. A larger diagram is unreadable, so the user must search instead. */
const MAX_BINDINGS = 300;
const MAX_QUEUES = 1000;

/** The AMQP page: virtual hosts, and the exchanges and bindings of the selected host. */
export function AmqpPage({ route, me }: { readonly route: Route; readonly me: Me }) {
  const { answer: hosts, error } = useView<GridAnswer<VhostRow>>(
    { show: 'vhosts', sort: 'name', limit: MAX_VHOSTS },
    '2s',
  );
  if (hosts === undefined) return <Unavailable error={error} />;
  const asked = route.query.get('vhost');
  const host = asked === null ? hosts.items[0] : hosts.items.find(({ name }) => name === asked);
  if (hosts.total === 0) {
    return (
      <div class="empty">
        <p>AMQP is not enabled. To accept RabbitMQ clients, add this to the configuration and restart:</p>
        <p>
          <code>"amqp": {'{}'}</code>
        </p>
      </div>
    );
  }
  return (
    <>
      <section aria-labelledby="title">
        <div class="bar">
          <h2 id="title">
            Virtual hosts <span class="quiet">{exactText(hosts.total)}</span>
          </h2>
          {hosts.items.map(({ name }) => (
            <a
              class="button"
              key={name}
              href={addressOf('amqp', { vhost: name })}
              {...(name === host?.name && { 'aria-current': 'true' })}
            >
              {name}
            </a>
          ))}
        </div>
        {host === undefined ? (
          <p class="empty">Unknown virtual host {asked}.</p>
        ) : (
          <p>
            <a
              href={addressOf('connections', { find: hosts.total > 1 ? `vhost == ${JSON.stringify(host.name)}` : '' })}
            >
              {counted(host.connections, 'connection')}
            </a>
            , {counted(host.exchanges, 'exchange')}, {counted(host.queues, 'queue')},{' '}
            {counted(host.bindings, 'binding')}
          </p>
        )}
      </section>
      {host !== undefined && <Exchanges key={host.name} vhost={host.name} route={route} me={me} />}
    </>
  );
}

function Exchanges({ vhost, route, me }: { readonly vhost: string; readonly route: Route; readonly me: Me }) {
  const find = route.query.get('find') ?? '';
  const where = `vhost == ${JSON.stringify(vhost)}`;
  const { answer: exchanges } = useView<GridAnswer<ExchangeRow>>(
    { show: 'exchanges', where, limit: MAX_BINDINGS },
    '2s',
  );
  const { answer: bindings, error } = useView<GridAnswer<BindingRow>>(
    { show: 'bindings', where, find, limit: MAX_BINDINGS },
    '2s',
  );
  const { answer: queues, error: unavailable } = useView<GridAnswer<QueueRow>>(
    { show: 'queues', where, limit: MAX_QUEUES },
    '2s',
  );
  const test = useTestMessage(vhost);
  if (exchanges === undefined || queues === undefined) return <Unavailable error={unavailable} />;
  return (
    <section aria-labelledby="exchanges">
      <div class="bar">
        <h2 id="exchanges">Exchanges and bindings</h2>
        <Find
          label="search bindings"
          value={find}
          example='key == "paid"'
          onFind={(text) => adjust(route, { find: text })}
        />
      </div>
      <TestMessage state={test} exchanges={exchanges.items} may={me.rights.includes('queues')} />
      {error !== '' && <p class="alarm">{error}</p>}
      {bindings !== undefined && (
        <BindingMap
          exchanges={exchanges.items}
          bindings={bindings.items}
          queues={queues.items}
          reached={test.reached}
          found={find !== ''}
        />
      )}
      {bindings !== undefined && bindings.total > bindings.items.length && (
        <p class="quiet">
          Showing {exactText(bindings.items.length)} of {counted(bindings.total, 'binding')}. Search to see the others.
        </p>
      )}
    </section>
  );
}
