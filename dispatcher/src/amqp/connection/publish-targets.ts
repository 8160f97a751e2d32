import type { BrokerChannel, PublishTarget } from '../broker/ports.js';
import { ByteReader } from '../codec/byte-reader.js';
import { AmqpError } from '../codec/reply.js';

/** Number of slots in the cache of `basic.publish` arguments. Must be a power of two. */
const SLOTS = 256;

/** Parsed `basic.publish` arguments, with the raw bytes that serve as the cache key. */
interface CachedPublish {
  readonly bytes: Uint8Array;
  readonly target: PublishTarget;
  readonly mandatory: boolean;
}

/** Caches parsed `basic.publish` arguments by their raw bytes, so repeated publishes allocate no strings. */
export class PublishTargets {
  private readonly slots: (CachedPublish | undefined)[] = [];
  private last: CachedPublish | undefined = undefined;

  constructor(private readonly broker: BrokerChannel) {}

  /**
   * Returns the parsed arguments of a `basic.publish`, from the cache if possible.
   * @throws AmqpError
   */
  find(bytes: Uint8Array, start: number, end: number): CachedPublish {
    const { last } = this;
    if (last !== undefined && isSame(last.bytes, bytes, start, end)) return last;
    let hash = end - start;
    for (let at = start; at < end; at++) hash = (Math.imul(hash, 31) + bytes[at]!) | 0;
    const slot = (hash ^ (hash >>> 15)) & (SLOTS - 1);
    const known = this.slots[slot];
    if (known !== undefined && isSame(known.bytes, bytes, start, end)) {
      this.last = known;
      return known;
    }
    // `slice` of a Buffer is a view, which would keep the whole socket read alive.
    const found = this.read(new Uint8Array(bytes.subarray(start, end)));
    this.slots[slot] = found;
    this.last = found;
    return found;
  }

  /** Empties the cache, so that the next publish to each target checks the user's permission again. */
  clear(): void {
    this.slots.length = 0;
    this.last = undefined;
  }

  private read(bytes: Uint8Array): CachedPublish {
    const reader = new ByteReader(bytes);
    reader.u16();
    const exchange = reader.shortText();
    const routingKey = reader.shortText();
    const bits = reader.u8();
    if ((bits & 2) !== 0) throw new AmqpError('NOT_IMPLEMENTED', 'immediate=true');
    return { bytes, target: this.broker.target(exchange, routingKey), mandatory: (bits & 1) !== 0 };
  }
}

function isSame(known: Uint8Array, bytes: Uint8Array, start: number, end: number): boolean {
  if (known.length !== end - start) return false;
  for (let index = 0; index < known.length; index++) if (known[index] !== bytes[start + index]) return false;
  return true;
}
