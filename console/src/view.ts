import type { Client, Subscription } from '@trunkline/subscriber';
import { useEffect, useState } from 'preact/hooks';
import { currentClient, hasToken, loginCount, logOut, onLink } from './dispatcher.js';

/**
 * Delay before unsubscribing from an admin view that is no longer shown, in milliseconds. Keeps the dispatcher's
 * per-second rates available while the user changes the sort order or filter.
 */
const LINGER_MS = 300;
/** Delay before a failed view is retried, in milliseconds. */
const RETRY_MS = 2000;
/** How long an update may be overdue before the page counts as outdated. A cluster waits 3 seconds for a silent node. */
const OVERDUE_MS = 5000;

/**
 * Error codes after which a live view is requested again. The missing stream, session or node may come back, or a limit
 * may clear.
 */
const RETRYABLE: readonly string[] = ['PARAMS_INVALID', 'DISCONNECTED', 'SHUTTING_DOWN', 'LIMIT_EXCEEDED'];

type Interval = `${number}s`;

interface ViewAnswer {
  /** The raw JSON, used to detect unchanged responses. */
  readonly text: string;
  readonly value: unknown;
}

interface ViewWatcher {
  onAnswer(answer: ViewAnswer): void;
  onError?(message: string, code: string): void;
}

/** One subscription to a live view, shared by all components that show the view. */
class SharedView {
  private readonly watchers = new Set<ViewWatcher>();
  private last: ViewAnswer | undefined = undefined;
  private subscription: Subscription | undefined = undefined;
  private askedOf: Client | undefined = undefined;
  private readonly endLink: () => void;
  private overdue: ReturnType<typeof setTimeout> | undefined = undefined;

  constructor(
    private readonly name: string,
    private readonly params: { readonly every: Interval },
  ) {
    const login = loginCount();
    this.endLink = onLink(() => {
      if (login !== loginCount()) this.expectNothing();
      else if (currentClient()?.state === 'connected') this.begin();
      else if (this.last !== undefined) markOutdated(this, true);
    });
    this.begin();
  }

  /**
   * Subscribes to the view, unless the client already has. The SDK resubscribes automatically after a reconnect.
   */
  private begin(): void {
    const client = currentClient();
    if (client?.state !== 'connected' || client === this.askedOf) return;
    this.askedOf = client;
    const subscription = client.subscribe(0, { params: this.params, overflow: 'latest' }, (message) => {
      if (this.subscription !== subscription) return;
      this.last = { text: message.text(), value: message.json() };
      for (const watcher of this.watchers) watcher.onAnswer(this.last);
      this.expectUpdate();
    });
    subscription.on('error', () => {});
    subscription.on('end', ({ code, message }) => {
      if (this.subscription !== subscription) return;
      // The last figures stay on the page of a client that has closed, so they keep their mark.
      if (client.state === 'closed') return;
      this.last = undefined;
      this.expectNothing();
      for (const watcher of this.watchers) watcher.onError?.(message, code);
      if (RETRYABLE.includes(code)) setTimeout(() => this.retry(), RETRY_MS);
    });
    this.subscription = subscription;
  }

  private expectUpdate(): void {
    this.expectNothing();
    this.overdue = setTimeout(
      () => markOutdated(this, true),
      Number.parseInt(this.params.every, 10) * 1000 + OVERDUE_MS,
    );
  }

  private expectNothing(): void {
    clearTimeout(this.overdue);
    markOutdated(this, false);
  }

  private retry(): void {
    if (views.get(this.name) !== this) return;
    this.askedOf = undefined;
    this.begin();
  }

  add(watcher: ViewWatcher): void {
    this.watchers.add(watcher);
    if (this.last !== undefined) watcher.onAnswer(this.last);
  }

  leave(watcher: ViewWatcher): void {
    this.watchers.delete(watcher);
    if (this.watchers.size === 0) setTimeout(() => this.close(), LINGER_MS);
  }

  private close(): void {
    if (this.watchers.size > 0 || views.get(this.name) !== this) return;
    views.delete(this.name);
    this.endLink();
    this.expectNothing();
    const { subscription } = this;
    this.subscription = undefined;
    void subscription?.unsubscribe();
  }
}

const views = new Map<string, SharedView>();

/** The views whose last result is from an earlier session, or whose update is overdue. */
const outdated = new Set<SharedView>();
const outdatedWatchers = new Set<() => void>();

function markOutdated(view: SharedView, isOutdated: boolean): void {
  if (outdated.has(view) === isOutdated) return;
  if (isOutdated) outdated.add(view);
  else outdated.delete(view);
  for (const watcher of outdatedWatchers) watcher();
}

/** Returns whether any figure on the page may be outdated. */
export function useOutdated(): boolean {
  const [isOutdated, setOutdated] = useState(false);
  useEffect(() => {
    const watcher = () => setOutdated(outdated.size > 0);
    watcher();
    outdatedWatchers.add(watcher);
    return () => void outdatedWatchers.delete(watcher);
  }, []);
  return isOutdated;
}

/** Watches a live view. Returns a function that stops watching. */
function watchView(question: object, every: Interval, watcher: ViewWatcher): () => void {
  const params = { ...question, every };
  const name = JSON.stringify([loginCount(), params]);
  let view = views.get(name);
  if (view === undefined) {
    view = new SharedView(name, params);
    views.set(name, view);
  }
  const watched = view;
  watched.add(watcher);
  return () => watched.leave(watcher);
}

export interface Live<Answer> {
  readonly answer: Answer | undefined;
  /** Error message if the view failed, otherwise empty. */
  readonly error: string;
  readonly errorCode?: string;
  /** The query that produced the current result, as JSON. */
  readonly asked: string;
}

const nothing = { answer: undefined, error: '', asked: '' } as const;

/**
 * Returns the latest result of a live view. When the query changes, the previous result stays until the new one
 * arrives. An unchanged result causes no render.
 */
export function useView<Answer>(question: object | undefined, every: Interval = '1s'): Live<Answer> {
  const [live, setLive] = useState<Live<Answer>>(nothing);
  const asked = question === undefined ? '' : JSON.stringify(question);
  useEffect(() => {
    if (asked === '') return undefined;
    let shown = '';
    return watchView(JSON.parse(asked) as object, every, {
      onAnswer({ text, value }) {
        if (text === shown) return;
        shown = text;
        setLive({ answer: value as Answer, error: '', asked });
      },
      onError(error, errorCode) {
        shown = '';
        setLive({ answer: undefined, error, errorCode, asked });
      },
    });
  }, [asked, every]);
  return live;
}

export interface Me {
  readonly name: string;
  readonly role: string;
  readonly session: number;
  /** The cluster node that serves the console. */
  readonly node?: string;
  readonly rights: readonly string[];
  /** The queues that the user may manage without the right `queues`. */
  readonly adminQueues?: readonly { readonly from: number; readonly to: number }[];
  readonly dispatcher?: {
    readonly name: string;
    readonly version: string;
    readonly commit?: string;
    readonly uptimeMs: number;
  };
}

const anonymous: Me = { name: '', role: '', session: 0, rights: [] };

/** Returns the identity and permissions of the current user, and asks for a token if the user may not see the console. */
export function useMe(): Me {
  const live = useView<Me>({ show: 'me' }, '10s');
  useEffect(() => {
    if (live.errorCode === 'FORBIDDEN' || live.errorCode === 'UNAUTHENTICATED')
      logOut(hasToken() ? `This token cannot be used: ${live.error}.` : '');
  }, [live]);
  return live.answer ?? anonymous;
}
