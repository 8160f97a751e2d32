import { type ComponentChildren, render } from 'preact';
import { useEffect, useErrorBoundary } from 'preact/hooks';
import { ActionDialog } from './action.js';
import { type LinkState, logIn, loginCount, start, useLink } from './dispatcher.js';
import { Header, Logo } from './header.js';
import { escapeBidiControls } from './plain-text.js';
import { onResize } from './resize.js';
import { addressOf, type Route, useRoute } from './route.js';
import { type Me, useMe, useOutdated } from './view.js';
import { AmqpPage } from './views/amqp.js';
import { ConfigurationPage } from './views/configuration.js';
import { ConnectionPage } from './views/connection.js';
import {
  AuditPage,
  ConnectionsPage,
  EventsPage,
  NodesPage,
  ProvidersPage,
  QueuesPage,
  ServicesPage,
  SessionsPage,
  SourcesPage,
  StreamsPage,
} from './views/lists.js';
import { OverviewPage } from './views/overview.js';
import { QueuePage } from './views/queue.js';
import { ServicePage } from './views/service.js';
import { SessionPage } from './views/session.js';
import { StreamPage } from './views/stream.js';
import { TryPage } from './views/try.js';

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
  overview: { title: 'Overview', show: ({ route, me }) => <OverviewPage route={route} me={me} /> },
  services: { title: 'Services', show: ({ route }) => <ServicesPage route={route} /> },
  service: { title: 'Service', part: 'services', show: ({ route, me }) => <ServicePage route={route} me={me} /> },
  streams: { title: 'Streams', show: ({ route }) => <StreamsPage route={route} /> },
  stream: { title: 'Stream', part: 'streams', show: ({ route }) => <StreamPage route={route} /> },
  sessions: { title: 'Sessions', show: ({ route }) => <SessionsPage route={route} /> },
  session: { title: 'Session', part: 'sessions', show: ({ route, me }) => <SessionPage route={route} me={me} /> },
  providers: { title: 'Providers', show: ({ route }) => <ProvidersPage route={route} /> },
  sources: { title: 'Sources', show: ({ route, me }) => <SourcesPage route={route} me={me} /> },
  queues: { title: 'Queues', show: ({ route }) => <QueuesPage route={route} /> },
  queue: { title: 'Queue', part: 'queues', show: ({ route, me }) => <QueuePage route={route} me={me} /> },
  amqp: { title: 'AMQP', show: ({ route, me }) => <AmqpPage route={route} me={me} /> },
  connections: { title: 'Connections', part: 'amqp', show: ({ route }) => <ConnectionsPage route={route} /> },
  connection: { title: 'Connection', part: 'amqp', show: ({ route, me }) => <ConnectionPage route={route} me={me} /> },
  try: { title: 'Try a service', show: ({ route }) => <TryPage route={route} /> },
  events: { title: 'Events', show: ({ route }) => <EventsPage route={route} /> },
  nodes: { title: 'Cluster', show: ({ route }) => <NodesPage route={route} /> },
  audit: { title: 'Audit log', right: 'audit', show: ({ route }) => <AuditPage route={route} /> },
  configuration: {
    title: 'Configuration',
    right: 'reload',
    show: ({ route, me }) => <ConfigurationPage node={route.query.get('node') ?? me.node} />,
  },
};

function App() {
  const link = useLink();
  return link.kind === 'login' ? <Login reason={link.reason} /> : <Console key={loginCount()} link={link} />;
}

/** The parameters that name the object of a page. Another object gets a new page, without the state of the previous one. */
const SUBJECT = ['code', 'from', 'to', 'id', 'line', 'params', 'node'];

function Content({ page, ...props }: PageProps & { readonly page: Page | undefined }) {
  const [error] = useErrorBoundary((thrown) => reportError(thrown));
  if (error !== undefined) return <p class="alarm">This page cannot be shown: {String(error)}</p>;
  return page === undefined ? <p class="empty">Page not found.</p> : page.show(props);
}

function Console({ link }: { readonly link: LinkState }) {
  const isOutdated = useOutdated();
  const route = useRoute();
  const me = useMe();
  const page = Object.hasOwn(pages, route.view) ? pages[route.view] : undefined;
  const instance = me.dispatcher?.name;
  useEffect(() => {
    document.title = [route.view === 'overview' ? '' : page?.title, instance, 'Trunkline'].filter(Boolean).join(' – ');
    // Keep the current page's link in view, because on a phone the navigation bar is wider than the screen.
    return onResize(document.body, () =>
      document.querySelector('nav [aria-current]')?.scrollIntoView({ block: 'nearest', inline: 'center' }),
    );
  }, [page, route.view, instance]);
  const subject = JSON.stringify([route.view, ...SUBJECT.map((name) => route.query.get(name))]);
  return (
    <>
      <Header link={link} me={me} />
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
      <main class={isOutdated ? 'old' : ''} tabIndex={-1}>
        <Content key={subject} page={page} route={route} me={me} />
      </main>
      <ActionDialog />
    </>
  );
}

function Login({ reason }: { readonly reason: string }) {
  const submit = (event: Event) => {
    event.preventDefault();
    const token = new FormData(event.currentTarget as HTMLFormElement).get('token');
    void logIn(String(token ?? '').trim());
  };
  return (
    <main class="login card">
      <h1>
        <Logo /> Trunkline
      </h1>
      <form onSubmit={submit}>
        <label for="token">Token</label>
        <input id="token" name="token" type="password" autocomplete="current-password" required />
        <button type="submit" class="strong">
          Log in
        </button>
        <p class="alarm" role="alert">
          {reason}
        </p>
        <p>
          If you have not configured credentials, open the link that ends in <code>#token=…</code>, which the dispatcher
          prints to standard output when it starts, after <code>Console:</code>. Otherwise, enter a token whose role has
          the <code>view</code> permission.
        </p>
        <p class="quiet">The token is stored only in this tab, until the tab is closed.</p>
      </form>
    </main>
  );
}

const place = document.getElementById('page')!;
place.replaceChildren();
// Log in first, which takes a token out of the URL before the page is chosen.
start();
escapeBidiControls();
render(<App />, place);
