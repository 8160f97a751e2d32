import type { Client } from '@trunkline/subscriber';
import { connect } from '@trunkline/subscriber';
import { useEffect, useState } from 'preact/hooks';
import { replaceAddress } from './route.js';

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

/** How often a disconnected console looks for the dispatcher, and how long it waits for an answer, in milliseconds. */
const PROBE_EVERY_MS = 500;
const PROBE_TIMEOUT_MS = 3000;

let client: Client | undefined;
let login = new AbortController();
let logins = 0;
let link: LinkState = { kind: 'connecting', reason: '' };
const watchers = new Set<() => void>();

function setLink(state: LinkState): void {
  link = state;
  for (const watcher of watchers) watcher();
}

/** Logs in with the token of a `#token=` link. Browsers do not send the fragment, so no server or log sees the token. */
function followTokenLink(): boolean {
  if (!location.hash.startsWith('#token=')) return false;
  // Unlike in a form, a plus sign stands for itself. `decodeURIComponent` would throw for a link that is cut off.
  const token = new URLSearchParams(location.hash.slice(1).replaceAll('+', '%2B')).get('token')!;
  replaceAddress(location.pathname);
  void logIn(token);
  return true;
}

export function start(): void {
  addEventListener('hashchange', followTokenLink);
  if (!followTokenLink()) void logIn();
}

/** Resolves with undefined if the dispatcher does not answer. */
async function readLoginTerms(): Promise<{ needsToken?: boolean } | undefined> {
  try {
    const signal = AbortSignal.timeout(PROBE_TIMEOUT_MS);
    return await (await fetch(new URL('console/login.json', root), { cache: 'no-store', signal })).json();
  } catch {
    return undefined;
  }
}

/**
 * Ends the SDK's reconnect backoff, which grows to several seconds, as soon as the dispatcher answers over HTTP. The SDK
 * retries at once when the browser comes online.
 */
async function awaitReturn(outage: LinkState): Promise<void> {
  while (link === outage) {
    await new Promise((resolve) => setTimeout(resolve, PROBE_EVERY_MS));
    if (link !== outage || document.hidden || (await readLoginTerms()) === undefined) continue;
    if (link === outage) dispatchEvent(new Event('online'));
  }
}

/** Ends the current login, or the attempt at one. Returns the signal of the next. */
function leave(): AbortSignal {
  login.abort();
  login = new AbortController();
  void client?.close();
  client = undefined;
  logins++;
  return login.signal;
}

export async function logIn(token?: string): Promise<void> {
  const left = leave();
  if (token !== undefined) sessionStorage.setItem(TOKEN, token);
  setLink({ kind: 'connecting', reason: '' });
  const shown = sessionStorage.getItem(TOKEN) ?? '';
  // Without an answer, the attempt to connect decides.
  const needsToken = shown === '' && (await readLoginTerms())?.needsToken === true;
  if (left.aborted) return;
  if (needsToken) {
    setLink({ kind: 'login', reason: '' });
    return;
  }
  try {
    const connected = await connect(`${root.href.replace(/^http/, 'ws')}trunkline`, {
      name: 'console',
      onWaiting: ({ message }) => {
        if (!left.aborted && link.kind === 'connecting') setLink({ kind: 'connecting', reason: message });
      },
      ...(shown === '' ? {} : { token: shown }),
    });
    if (left.aborted) void connected.close();
    else use(connected);
  } catch (error) {
    if (!left.aborted) refused(error as Error);
  }
}

function use(connected: Client): void {
  client = connected;
  connected.on('error', (error) => {
    if (client === connected) refused(error);
  });
  connected.on('state', (state, reason) => {
    if (client !== connected) return;
    if (state === 'connected') setLink({ kind: 'connected' });
    else if (link.kind === 'connected') {
      setLink({ kind: 'away', since: Date.now(), reason: reason?.message ?? '' });
      void awaitReturn(link);
    }
  });
  setLink({ kind: 'connected' });
}

function refused({ message, code }: Error & { readonly code?: string }): void {
  if (/UNAUTHENTICATED/.test(`${code} ${message}`)) logOut(hasToken() ? 'The token is invalid or has expired.' : '');
  else {
    sessionStorage.removeItem(TOKEN);
    setLink({ kind: 'refused', reason: message });
  }
}

/** Forgets the token, closes the session and shows the login form. */
export function logOut(reason = ''): void {
  sessionStorage.removeItem(TOKEN);
  leave();
  setLink({ kind: 'login', reason });
}

/** Changes with every login and logout. Nothing that was read before may be shown afterwards. */
export const loginCount = (): number => logins;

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
