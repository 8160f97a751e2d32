import type { Client, Subscription } from '@trunkline/subscriber';
import { useEffect, useState } from 'preact/hooks';
import { onLink, theClient } from './dispatcher.js';

/** A question that nobody has any more ends a little later: the next one may go on with what the dispatcher remembers. */
const LEAVE_AFTER = 300;
/** Pause before it is asked again for what there was not, ms. */
const ASK_AGAIN = 2000;

/** What a view is about is gone and may come again, or its node; or too much was asked at once. */
const PASSING: readonly string[] = ['PARAMS_INVALID', 'DISCONNECTED', 'SHUTTING_DOWN', 'LIMIT_EXCEEDED'];

interface ViewAnswer {
  /** As it came: equal texts say the same. */
  readonly text: string;
  readonly value: unknown;
}

interface ViewWatcher {
  onAnswer(answer: ViewAnswer): void;
  onError?(message: string): void;
}

/** A view that is asked for again and again. However many parts of the page show it, it comes once. */
class SharedView {
  private readonly watchers = new Set<ViewWatcher>();
  private last: ViewAnswer | undefined = undefined;
  private subscription: Subscription | undefined = undefined;
  private askedOf: Client | undefined = undefined;
  private readonly endLink: () => void;

  constructor(
    private readonly name: string,
    private readonly params: object,
  ) {
    this.endLink = onLink(() => this.begin());
    this.begin();
  }

  /** After a lost connection the client asks again by itself; with another token there is another client. */
  private begin(): void {
    const client = theClient();
    if (client?.state !== 'connected' || client === this.askedOf) return;
    this.askedOf = client;
    const subscription = client.subscribe(0, { params: this.params, overflow: 'latest' }, (message) => {
      if (this.subscription !== subscription) return;
      this.last = { text: message.text(), value: message.json() };
      for (const watcher of this.watchers) watcher.onAnswer(this.last);
    });
    subscription.on('error', () => {});
    subscription.on('end', ({ code, message }) => {
      if (this.subscription !== subscription) return;
      this.last = undefined;
      for (const watcher of this.watchers) watcher.onError?.(message);
      if (PASSING.includes(code)) setTimeout(() => this.again(), ASK_AGAIN);
    });
    this.subscription = subscription;
  }

  private again(): void {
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
    if (this.watchers.size === 0) setTimeout(() => this.close(), LEAVE_AFTER);
  }

  private close(): void {
    if (this.watchers.size > 0 || views.get(this.name) !== this) return;
    views.delete(this.name);
    this.endLink();
    const { subscription } = this;
    this.subscription = undefined;
    void subscription?.unsubscribe();
  }
}

const views = new Map<string, SharedView>();

/** Watches a view until the function that it returns is called. */
export function watchView(question: object, every: string, watcher: ViewWatcher): () => void {
  const params = { ...question, every };
  const name = JSON.stringify(params);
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
  /** Why there is none. */
  readonly error: string;
  /** The question that the answer is for. */
  readonly asked: string;
}

const nothing = { answer: undefined, error: '', asked: '' } as const;

/** The newest answer to a question; the one before stays until there is one. An answer that says the same changes nothing. */
export function useView<Answer>(question: object | undefined, every = '1s'): Live<Answer> {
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
      onError(error) {
        shown = '';
        setLive({ answer: undefined, error, asked });
      },
    });
  }, [asked, every]);
  return live;
}

export interface Me {
  readonly name: string;
  readonly role: string;
  readonly session: number;
  /** In a cluster: the node that serves the page. */
  readonly node?: string;
  readonly rights: readonly string[];
}

const nobody: Me = { name: '', role: '', session: 0, rights: [] };

/** Who looks, and what he may do. */
export function useMe(): Me {
  return useView<Me>({ show: 'me' }, '10s').answer ?? nobody;
}
