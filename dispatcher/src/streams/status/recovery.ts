// After a move by `failoverAfter`, the start of a handler does not show that the outage is over (PROTOCOL.md §40).
import type { Session } from '@trunkline/proto/internal';
import type { Provider } from '../../providers/provider.js';
import type { Upstream } from '../../providers/upstream.js';
import type { Stream } from '../stream.js';
import { sendsOnlyChanges } from './state-wait.js';

/**
 * How far a run has come with its initial state.
 * - `started`: it has at most accepted the request, or is sending the rows of a table.
 * - `connected`: it has called `live()` once more, and has yet to send its value.
 * - `loaded`: whatever it sends from now on is new.
 */
type Progress = 'started' | 'connected' | 'loaded';

/** What a stream remembers of the outages that it has left, until a provider sends something new. */
export class Recovery {
  /** The sessions of the providers that the stream has left for silence. A provider that reconnects starts afresh. */
  private silent: WeakSet<Session> | undefined = undefined;
  /** The providers that had accepted the request when the stream left them, since the last response. */
  private accepting: readonly Provider[] = [];
  private readonly progress = new WeakMap<Upstream, Progress>();

  constructor(private readonly stream: Stream) {}

  get isOver(): boolean {
    return this.silent === undefined && this.accepting.length === 0;
  }

  /** Called before the stream cancels a subscription that its provider had accepted. */
  left({ provider }: Upstream, isSilent: boolean): void {
    const { history } = this.stream;
    this.accepting = [...this.acceptingBesides(provider), provider];
    if (history?.isState !== true || !isSilent || provider.session === undefined) return;
    this.silent ??= new WeakSet();
    this.silent.add(provider.session);
  }

  private acceptingBesides(provider: Provider): Provider[] {
    const others = this.stream.service.candidates(this.stream.code, [provider]);
    return this.accepting.filter((each) => others.includes(each));
  }

  /** Records a refusal, and returns whether the stream can return to a provider that has not refused it. */
  survivesRefusal({ provider }: Upstream): boolean {
    this.accepting = this.acceptingBesides(provider);
    return this.accepting.length > 0;
  }

  /** Whether the provider went silent, and no provider has sent more than its initial state since. */
  isSilent({ provider: { session } }: Upstream): boolean {
    return session !== undefined && this.silent?.has(session) === true;
  }

  responded(upstream: Upstream, count: number): void {
    const { stream } = this;
    this.accepting = [];
    const hasChange = !stream.isTable && (count > 1 || sendsOnlyChanges(stream));
    if (hasChange || this.progress.get(upstream) === 'loaded') this.silent = undefined;
    if (!stream.isTable) this.progress.set(upstream, 'loaded');
  }

  reportedLive(upstream: Upstream): void {
    // Handlers call `live()` to accept a request.
    if (!upstream.isAccepted) return;
    if ((this.progress.get(upstream) ?? 'started') !== 'started') this.silent = undefined;
    else if (!this.stream.isTable) this.progress.set(upstream, 'connected');
  }

  tableLoaded(upstream: Upstream): void {
    this.progress.set(upstream, 'loaded');
  }
}
