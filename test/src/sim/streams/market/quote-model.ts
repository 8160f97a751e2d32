// The rules for a retained state under `staleAfter` and `failoverAfter` (providers.md): accepting a request
// does not end an outage, and each standby of a silent source is trusted once.
import type { Referee } from './trade-model.js';

/** One stream of quotes. Its providers stay connected. */
export class QuoteModel {
  /** Time until which the stream may be live at the providers' dispatcher. */
  private trustedUntil = -Infinity;
  /** The providers that have sent their state, since the last one that sent more than that. */
  private readonly trusted = new Set<number>();

  constructor(
    private readonly referee: Referee,
    private readonly staleAfter: number,
  ) {}

  /** A run has sent its first value or its complete table. */
  loaded(provider: number): void {
    if (this.trusted.has(provider)) this.referee.count('returns to a frozen provider');
    else this.trust(provider);
  }

  /** A run has responded or called `live()` after its initial state. */
  heard(provider: number): void {
    this.trusted.clear();
    this.trust(provider);
  }

  /** A provider that the stream leaves for a reported outage is not left for silence. */
  reportedOutage(provider: number): void {
    this.trusted.delete(provider);
    this.trustedUntil = Math.min(this.trustedUntil, this.referee.now());
  }

  private trust(provider: number): void {
    this.trusted.add(provider);
    this.trustedUntil = this.referee.now() + this.staleAfter;
  }

  check(name: string, state: string): void {
    const { referee, trustedUntil } = this;
    // A new stream is live from its acceptance.
    if (trustedUntil === -Infinity || referee.now() <= trustedUntil + referee.propagation) return;
    if (state === 'live') referee.fail('live', `${name} is live with a quote that expired at ${trustedUntil}`);
    else referee.count('outdated quotes that are not live');
  }
}
