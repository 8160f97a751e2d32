import type { Client } from '@trunkline/subscriber';
import { connect } from '@trunkline/subscriber';
import { useEffect, useState } from 'preact/hooks';

/*
 * The console's connection to the dispatcher. The console is an ordinary subscriber of the admin API (service code 0),
 * which sends it periodic updates (see view.ts).
 */

/** State of the console's connection to the dispatcher. */
export type LinkState =
  | { readonly kind: 'connecting'; readonly reason: string }
  | { readonly kind: 'connected' }
  | { readonly kind: 'away'; readonly since: number; readonly reason: string }
  | { readonly kind: 'login'; readonly reason: string }
  | { readonly kind: 'refused'; readonly reason: string };

/** The root URL of the dispatcher's HTTP port, which a reverse proxy may serve under any path. */
export const root = new URL('..', import.meta.url);
/** Storage key of the token. The key includes the path, because one site can serve several dispatchers. */
const TOKEN = `trunkline-token${root.pathname.slice(0, -1)}`;

let client: Client | undefined;
let link: LinkState = { kind: 'connecting', reason: '' };
const watchers = new Set<() => void>();

function setLink(state: LinkState): void {
  link = state;
  for (const watcher of watchers) watcher();
}

/**
 * Moves a token from the URL fragment to session storage. Browsers do not send the fragment, so no server or log sees
 * the token.
 */
function takeToken(): void {
  const token = /^#token=([^&]+)/.exec(location.hash)?.[1];
  if (token === undefined) return;
  sessionStorage.setItem(TOKEN, decodeURIComponent(token));
  history.replaceState(undefined, '', location.pathname);
}

/** Without an answer, the attempt to connect decides. */
async function needsToken(): Promise<boolean> {
  try {
    const response = await fetch(new URL('console/login.json', root), { cache: 'no-store' });
    return ((await response.json()) as { needsToken?: boolean }).needsToken === true;
  } catch {
    return false;
  }
}

export async function logIn(token?: string): Promise<void> {
  takeToken();
  if (token !== undefined) sessionStorage.setItem(TOKEN, token);
  setLink({ kind: 'connecting', reason: '' });
  const shown = sessionStorage.getItem(TOKEN) ?? '';
  if (shown === '' && (await needsToken())) {
    setLink({ kind: 'login', reason: '' });
    return;
  }
  try {
    client = await connect(`${root.href.replace(/^http/, 'ws')}trunkline`, {
      name: 'console',
      onWaiting: ({ message }) => {
        if (link.kind !== 'connected') setLink(link.kind === 'away' ? link : { kind: 'connecting', reason: message });
      },
      ...(shown === '' ? {} : { token: shown }),
    });
  } catch (error) {
    refused(error as Error & { code?: string });
    return;
  }
  client.on('error', (error) => refused(error));
  client.on('state', (state, reason) => {
    if (state === 'connected') setLink({ kind: 'connected' });
    else if (link.kind === 'connected') setLink({ kind: 'away', since: Date.now(), reason: reason?.message ?? '' });
  });
  setLink({ kind: 'connected' });
}

function refused({ message, code }: Error & { readonly code?: string }): void {
  const asks = /UNAUTHENTICATED/.test(`${code} ${message}`);
  const wrong = sessionStorage.getItem(TOKEN) === null ? '' : 'The token is invalid or has expired.';
  sessionStorage.removeItem(TOKEN);
  setLink(asks ? { kind: 'login', reason: wrong } : { kind: 'refused', reason: message });
}

/** Closes the session and shows the login form. */
export function askForToken(reason = ''): void {
  sessionStorage.removeItem(TOKEN);
  setLink({ kind: 'login', reason });
  void client?.close();
}

export const hasToken = (): boolean => (sessionStorage.getItem(TOKEN) ?? '') !== '';

/** Calls `run` whenever the connection state changes. Returns a function that removes the listener. */
export function onLink(run: () => void): () => void {
  watchers.add(run);
  return () => void watchers.delete(run);
}

export function useLink(): LinkState {
  const [state, setState] = useState(link);
  useEffect(() => {
    const watcher = () => setState(link);
    watcher();
    return onLink(watcher);
  }, []);
  return state;
}

/** Sends one admin request. Rejects with the dispatcher's error. */
export async function act<Answer>(params: object): Promise<Answer> {
  if (client === undefined || link.kind !== 'connected') throw new Error('not connected to the dispatcher');
  return (await client.request(0, { params, timeoutMs: 10_000 })).json() as Answer;
}

/** Returns the current client, for subscriptions. Logging in with another token creates a new client. */
export function currentClient(): Client | undefined {
  return client;
}
