/** Where a message of a stream stands, as its reply subject says. */
export interface StoredPlace {
  /** The consumer that it was sent for. */
  readonly consumer: string;
  readonly revision: number;
  /** Counts what was sent for the consumer, from 1. */
  readonly delivery: number;
  /** Messages that are there and come next. */
  readonly pending: number;
}

/**
 * Reads `$JS.ACK.<stream>.<consumer>.<tries>.<revision>.<delivery>.<time>.<pending>`; newer servers have domain and account before the
 * stream, and a random word at the end.
 */
export function placeIn(reply: string): StoredPlace | undefined {
  const words = reply.split('.');
  if (words[0] !== '$JS' || words[1] !== 'ACK' || words.length < 9) return undefined;
  const [consumer, , revision, delivery, , pending] = words.slice(words.length === 9 ? 3 : 5);
  return { consumer: consumer!, revision: Number(revision), delivery: Number(delivery), pending: Number(pending) };
}

/** What to do with an entry of the bucket. */
export type ReadingStep = 'tell' | 'ignore' | 'resume' | 'begin anew';

/**
 * The reading of a bucket, which tells every change once and in its order. It goes on where it was after a disturbance; where something is
 * missing for good, everything is read anew.
 */
export class BucketReading {
  /** Everything up to this revision was told; 0: nothing yet. */
  revision = 0;
  /** All that there was at the beginning has been told. */
  complete = false;
  private consumer = '';
  private delivery = 0;

  /** A consumer with this name sends from now on. */
  begin(consumer: string): void {
    this.consumer = consumer;
    this.delivery = 0;
  }

  forget(): void {
    this.revision = 0;
    this.complete = false;
    this.consumer = '';
  }

  next({ consumer, revision, delivery }: StoredPlace): ReadingStep {
    if (consumer !== this.consumer) return 'ignore';
    if (delivery !== this.delivery + 1) return 'resume';
    if (this.complete && revision !== this.revision + 1) return 'begin anew';
    this.delivery = delivery;
    this.revision = revision;
    return 'tell';
  }
}
