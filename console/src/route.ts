import { useEffect, useState } from 'preact/hooks';

/** The page and its parameters, parsed from the URL fragment. */
export interface Route {
  readonly view: string;
  readonly query: URLSearchParams;
}

const listeners = new Set<() => void>();
function announce(): void {
  for (const listener of listeners) listener();
}
addEventListener('hashchange', announce);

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
  replaceAddress(addressOf(route.view, query));
}

export function replaceAddress(address: string): void {
  history.replaceState(undefined, '', address);
  announce();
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

/** Returns the `instance` of the page's object, if the URL has it. */
export function pinnedInstance({ query }: Route): number | undefined {
  return query.has('instance') ? Number(query.get('instance')) : undefined;
}

/** Adds the object's `instance` to the URL. A restart reuses its ID, and the page must not turn to its successor. */
export function usePin(route: Route, instance: number | undefined): void {
  const isPinned = route.query.has('instance');
  useEffect(() => {
    if (!isPinned && instance !== undefined) adjust(route, { instance: String(instance) });
  }, [isPinned, instance]);
}
