/** Metadata of a JetStream message, parsed from its reply subject. */
export interface MessageMetadata {
  /** Name of the JetStream consumer that delivered the message. */
  readonly consumer: string;
  readonly revision: number;
  /** Sequence number of the delivery within the JetStream consumer, starting at 1. */
  readonly delivery: number;
  /** Time at which the message was stored. Distinguishes messages that were given the same revision. */
  readonly time: string;
  /** Number of stored messages that follow this message. */
  readonly pending: number;
}

/**
 * Parses the reply subject `$JS.ACK.<stream>.<consumer>.<tries>.<revision>.<delivery>.<time>.<pending>`. Newer NATS
 * servers add the domain and account before the stream, and a random token at the end.
 */
export function parseMetadata(reply: string): MessageMetadata | undefined {
  const words = reply.split('.');
  if (words[0] !== '$JS' || words[1] !== 'ACK' || words.length < 9) return undefined;
  const [consumer, , revision, delivery, time, pending] = words.slice(words.length === 9 ? 3 : 5);
  return {
    consumer: consumer!,
    revision: Number(revision),
    delivery: Number(delivery),
    time: time!,
    pending: Number(pending),
  };
}

/** How the watcher handles an entry received from the key-value bucket. */
export type WatchAction = 'report' | 'ignore' | 'resume' | 'restart';

/**
 * Tracks the read position in a NATS key-value bucket, so that each change is reported once and in order. After a
 * missed delivery, the watch resumes from that position. If the missed change is no longer stored, the watch reloads
 * the whole bucket.
 *
 * A resumed watch first reads its last entry again. If that entry is gone or has another timestamp, the bucket has been
 * purged, recreated or restored, and its revisions no longer continue those already reported.
 */
export class BucketWatch {
  /** Revision number of the last NATS key-value entry reported, or 0 before the first entry. */
  revision = 0;
  /** Whether all entries that were in the NATS key-value bucket at the start of the watch have been reported. */
  complete = false;
  private time = '';
  private consumer = '';
  private delivery = 0;

  /** Switches to the JetStream consumer with the given name. */
  begin(consumer: string): void {
    this.consumer = consumer;
    this.delivery = 0;
  }

  forget(): void {
    this.revision = 0;
    this.complete = false;
    this.consumer = '';
  }

  next({ consumer, revision, delivery, time }: MessageMetadata): WatchAction {
    if (consumer !== this.consumer) return 'ignore';
    if (delivery !== this.delivery + 1) return 'resume';
    if (delivery === 1 && this.revision > 0) {
      this.delivery = delivery;
      return revision === this.revision && time === this.time ? 'ignore' : 'restart';
    }
    if (this.complete && revision !== this.revision + 1) return 'restart';
    this.delivery = delivery;
    this.revision = revision;
    this.time = time;
    return 'report';
  }
}
