import { useEffect, useState } from 'preact/hooks';

/** The page and its parameters, parsed from the URL fragment. */
export interface Route {
  readonly view: string;
  readonly query: URLSearchParams;
}

const listeners = new Set<() => void>();
addEventListener('hashchange', () => {
  for (const listener of listeners) listener();
});

function routeOf(hash: string): Route {
  const [view = '', query = ''] = hash.replace(/^#\/?/, '').split('?', 2);
  return { view: view || 'overview', query: new URLSearchParams(query) };
}

/** Returns the shareable URL fragment of a page. Empty parameters are omitted. */
export function addressOf(view: string, query: Readonly<Record<string, string | number | undefined>> = {}): string {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== '');
  const text = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
  return `#/${view === 'overview' ? '' : view}${text === '' ? '' : `?${text}`}`;
}

/** Updates parameters in the URL without adding a browser history entry. */
export function adjust(route: Route, changes: Readonly<Record<string, string>>): void {
  const query = { ...Object.fromEntries(route.query), ...changes };
  history.replaceState(undefined, '', addressOf(route.view, query));
  for (const listener of listeners) listener();
}

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const listener = () => setHash(location.hash);
    listeners.add(listener);
    return () => void listeners.delete(listener);
  }, []);
  return routeOf(hash);
}
