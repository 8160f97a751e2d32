import type { Overview } from '@trunkline/dispatcher/internal';
import { counted, durationText } from '@trunkline/dispatcher/internal/words';
import { hasToken, type LinkState, logOut } from './dispatcher.js';
import { moment } from './format.js';
import { addressOf } from './route.js';
import { Icon, type Tone } from './status.js';
import { type Me, useOutdated, useView } from './view.js';

export const Logo = () => (
  <svg class="logo" viewBox="0 0 16 16" aria-hidden="true">
    <path d="M8 1v6M8 7 2.5 14M8 7v7M8 7l5.5 7" />
  </svg>
);

function stateOf(link: LinkState, overview: Overview | undefined, isOutdated: boolean): readonly [Tone, string] {
  if (link.kind === 'away' || link.kind === 'refused') return ['critical', 'Disconnected'];
  if (isOutdated) return ['warning', 'Not current'];
  if (overview === undefined) return ['neutral', 'Connecting'];
  const { state = 'ok', items } = overview;
  const count = items.filter(({ severity }) => severity === state).length;
  if (state === 'critical') return [state, counted(count, 'critical problem')];
  return state === 'warning' ? [state, counted(count, 'warning')] : ['ok', 'Healthy'];
}

function noticeOf(link: LinkState, error: string, isOutdated: boolean): string {
  if (link.kind === 'away')
    return `Disconnected from the dispatcher at ${moment(link.since)}. Reconnecting automatically.`;
  if (link.kind === 'refused' || error !== '') {
    return `The dispatcher rejected the request: ${link.kind === 'refused' ? link.reason : error}`;
  }
  if (isOutdated) return 'The figures on this page are not current. Waiting for the dispatcher.';
  return link.kind === 'connecting' ? link.reason : '';
}

/** The header of every page: which dispatcher this is, and how it is doing. */
export function Header({ link, me }: { readonly link: LinkState; readonly me: Me }) {
  const { answer: overview, error } = useView<Overview>({ show: 'overview' });
  const isOutdated = useOutdated();
  const [tone, state] = stateOf(link, overview, isOutdated);
  const notice = noticeOf(link, error, isOutdated);
  const { dispatcher, node, name, role } = me;
  return (
    <header class="head">
      <h1>
        <Logo /> Trunkline {dispatcher?.name && <span class="instance">{dispatcher.name}</span>}
      </h1>
      <ul class="facts">
        {dispatcher !== undefined && (
          <li>
            version {dispatcher.version}
            {dispatcher.commit !== undefined && <span class="wide-only"> ({dispatcher.commit})</span>}
          </li>
        )}
        {node !== undefined && <li>node {node}</li>}
        {dispatcher !== undefined && <li>up {durationText(dispatcher.uptimeMs)}</li>}
        {name !== '' && <li>user {name}</li>}
      </ul>
      {(hasToken() || (role !== '' && name === '')) && (
        <button type="button" onClick={() => logOut()}>
          {hasToken() ? 'Log out' : 'Log in'}
        </button>
      )}
      <a class={`badge state ${tone}`} href={addressOf('overview')}>
        <Icon tone={tone} /> {state}
      </a>
      {notice !== '' && <output class="notice">{notice}</output>}
    </header>
  );
}
