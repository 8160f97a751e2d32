import type { SessionContext } from '@trunkline/proto/internal';
import type { RecordDefinition } from '../../routing/service.js';
import { postMarker } from '../../streams/recording-markers.js';
import { hexText } from '../membership/membership.js';

/** Makes this process a publisher of each recording queue, which then deduplicates the posts that it sends again. */
export class PostNumbers {
  /** By the code of the queue. Each has its own ID, because the home may map two services to one queue. */
  private readonly publishers = new Map<number, { readonly id: string; last: number }>();

  constructor(private readonly random: SessionContext['random']) {}

  /** Returns the marker for the next post. An exchange has none, because it does not know its publishers. */
  next(code: number, { queue }: RecordDefinition): Uint8Array | undefined {
    if (queue === undefined) return undefined;
    const publisher = this.publishers.getOrInsertComputed(queue, () => ({
      id: hexText(this.random.bytes(16)),
      last: 0,
    }));
    return postMarker(code, publisher.id, ++publisher.last);
  }
}
