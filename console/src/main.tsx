import type { Overview } from '@trunkline/dispatcher';
import { type ComponentChildren, render } from 'preact';
import { useEffect } from 'preact/hooks';
import { ActionDialog } from './action.js';
import { type LinkState, logIn, useLink } from './dispatcher.js';
import { moment } from './format.js';
import { recordHistory } from './history.js';
import { addressOf, type Route, useRoute } from './route.js';
import { type Me, useMe, useView } from './view.js';
import { AmqpPage } from './views/amqp.js';
import { ConfigurationPage } from './views/configuration.js';
import { ConnectionPage } from './views/connection.js';
import {
  AuditPage,
  ConnectionsPage,
  NodesPage,
  ProvidersPage,
  QueuesPage,
  ServicesPage,
  SessionsPage,
  StreamsPage,
} from './views/lists.js';
import { OverviewPage } from './views/overview.js';
import { QueuePage } from './views/queue.js';
import { ServicePage } from './views/service.js';
import { SessionPage } from './views/session.js';
import { StreamPage } from './views/stream.js';

interface PageProps {
  readonly route: Route;
  readonly me: Me;
}

interface Page {
  readonly title: string;
  /** Permission needed to see the page, in addition to the `view` permission. */
  readonly right?: string;
  /** Parent page to highlight in the navigation, for pages without their own entry. */
  readonly part?: string;
  readonly show: (props: PageProps) => ComponentChildren;
}

const pages: Readonly<Record<string, Page>> = {
  overview: { title: 'Overview', show: ({ me }) => <OverviewPage me={me} /> },
  services: { title: 'Services', show: ({ route }) => <ServicesPage route={route} /> },
  service: { title: 'Service', part: 'services', show: ({ route }) => <ServicePage route={route} /> },
  streams: { title: 'Streams', show: ({ route }) => <StreamsPage route={route} /> },
  stream: { title: 'Stream', part: 'streams', show: ({ route }) => <StreamPage route={route} /> },
  sessions: { title: 'Sessions', show: ({ route }) => <SessionsPage route={route} /> },
  session: { title: 'Session', part: 'sessions', show: ({ route, me }) => <SessionPage route={route} me={me} /> },
  providers: { title: 'Providers', show: ({ route }) => <ProvidersPage route={route} /> },
  queues: { title: 'Queues', show: ({ route }) => <QueuesPage route={route} /> },
  queue: { title: 'Queue', part: 'queues', show: ({ route, me }) => <QueuePage route={route} me={me} /> },
  amqp: { title: 'AMQP', show: ({ route, me }) => <AmqpPage route={route} me={me} /> },
  connections: { title: 'Connections', part: 'amqp', show: ({ route }) => <ConnectionsPage route={route} /> },
  connection: { title: 'Connection', part: 'amqp', show: ({ route, me }) => <ConnectionPage route={route} me={me} /> },
  nodes: { title: 'Nodes', show: ({ route }) => <NodesPage route={route} /> },
  audit: { title: 'Audit log', right: 'audit', show: ({ route }) => <AuditPage route={route} /> },
  configuration: {
    title: 'Configuration',
    right: 'reload',
    show: ({ route, me }) => (
      <ConfigurationPage key={route.query.get('node')} node={route.query.get('node') ?? me.node} />
    ),
  },
};

function App() {
  const link = useLink();
  const route = useRoute();
  const me = useMe();
  const page = pages[route.view];
  useEffect(() => {
    document.title = page === undefined || route.view === 'overview' ? 'Trunkline' : `${page.title} – Trunkline`;
    // Scroll the current page's link into view, because on a phone the navigation bar is wider than the screen.
    document.querySelector('nav [aria-current]')?.scrollIntoView({ block: 'nearest', inline: 'nearest' });
  }, [page, route.view]);
  if (link.kind === 'login') return <Login reason={link.reason} />;
  return (
    <>
      <Head link={link} />
      <nav aria-label="views">
        {Object.entries(pages)
          .filter(([, { part, right }]) => part === undefined && (right === undefined || me.rights.includes(right)))
          .filter(([name]) => name !== 'nodes' || me.node !== undefined)
          .map(([name, { title }]) => (
            <a
              key={name}
              href={addressOf(name)}
              {...((page?.part ?? route.view) === name && { 'aria-current': 'page' })}
            >
              {title}
            </a>
          ))}
      </nav>
      <main class={link.kind === 'away' ? 'old' : ''}>
        {page === undefined ? <p class="empty">Page not found.</p> : page.show({ route, me })}
      </main>
      <ActionDialog />
    </>
  );
}

/** The header of every page: the health summary, or the connection state while disconnected. */
function Head({ link }: { readonly link: LinkState }) {
  const { answer: overview, error } = useView<Overview>({ show: 'overview' });
  const words =
    link.kind === 'away'
      ? `Disconnected from the dispatcher at ${moment(link.since)}. Reconnecting automatically.`
      : link.kind === 'refused' || error !== ''
        ? `The dispatcher rejected the request: ${link.kind === 'refused' ? link.reason : error}`
        : link.kind === 'connecting' && overview === undefined
          ? `Connecting … ${link.reason}`
          : undefined;
  return (
    <header class="head">
      <h1 class="sentence">
        {words !== undefined && <output class={link.kind === 'connecting' ? 'quiet' : 'alarm'}>{words}</output>}
        {words === undefined &&
          (overview?.parts ?? []).map(({ text, alarm }, index) => (
            <span key={text.replace(/[\d,]+/g, '')}>
              {index > 0 && '; '}
              <span class={alarm ? 'alarm' : ''}>{text}</span>
            </span>
          ))}
      </h1>
    </header>
  );
}

function Login({ reason }: { readonly reason: string }) {
  const submit = (event: Event) => {
    event.preventDefault();
    const token = new FormData(event.currentTarget as HTMLFormElement).get('token');
    void logIn(String(token ?? '').trim());
  };
  return (
    <main class="login">
      <h1>Trunkline</h1>
      <form onSubmit={submit}>
        <label for="token">Token</label>
        <input id="token" name="token" type="password" autocomplete="current-password" required />
        <button type="submit" class="strong">
          Log in
        </button>
        <p class="alarm" role="alert">
          {reason}
        </p>
        <p class="quiet">The token is stored only in this tab, until the tab is closed.</p>
      </form>
    </main>
  );
}

const place = document.getElementById('page')!;
place.replaceChildren();
render(<App />, place);
recordHistory();
void logIn();
