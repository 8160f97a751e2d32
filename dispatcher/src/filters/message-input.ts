import {
  bodyStart,
  decodeMeta,
  Flag,
  type Meta,
  MetaScan,
  metaStart,
  OFFSET,
  readU32,
  singleMessage,
  Type,
} from '@trunkline/proto/internal';
import { type FilterInput, parseJsonBody } from './index.js';

/** An empty message, used as a placeholder between evaluations. */
const EMPTY: Uint8Array = singleMessage({ type: Type.RESPONSE });

/**
 * Wraps a message so that a filter can read its fields, which are decoded on demand. Returns undefined if the message
 * metadata is invalid.
 */
export function readInput(buffer: Uint8Array, at: number): FilterInput | undefined {
  const input = new MessageInput();
  return input.begin(buffer, at) ? input : undefined;
}

/**
 * Gives a filter access to the fields of a message, decoding them on demand. One instance can be reused for many
 * messages.
 */
export class MessageInput implements FilterInput {
  private buffer: Uint8Array = EMPTY;
  private at = 0;
  /** Fast path that locates the tag and key in common metadata layouts. Other layouts are decoded in full. */
  private readonly scan = new MetaScan();
  private scanned = false;
  private decoded: Meta | undefined = undefined;
  private parsed: unknown = undefined;
  private tried = false;

  /** Points this input at a message. Returns false if the message metadata is invalid. */
  begin(buffer: Uint8Array, at: number): boolean {
    this.buffer = buffer;
    this.at = at;
    this.decoded = undefined;
    this.parsed = undefined;
    this.tried = false;
    this.scanned = this.scan.begin(buffer, metaStart(buffer, at), bodyStart(buffer, at));
    return this.scanned || this.decodes();
  }

  private decodes(): boolean {
    try {
      this.decoded = this.decode();
      return true;
    } catch {
      return false;
    }
  }

  /** Drops the reference to the message buffer. */
  finish(): void {
    this.begin(EMPTY, 0);
  }

  private decode(): Meta {
    return decodeMeta(this.buffer, metaStart(this.buffer, this.at), bodyStart(this.buffer, this.at));
  }

  private get meta(): Meta {
    this.decoded ??= this.decode();
    return this.decoded;
  }

  get tag(): string {
    return this.scanned ? this.scan.tag : this.meta.tag;
  }

  get key(): string {
    return this.scanned ? this.scan.key : this.meta.key;
  }

  /**
   * @throws TrunklineError META_INVALID if the attributes cannot be decoded. A filter that reads them then does not
   * match.
   */
  get attrs(): FilterInput['attrs'] {
    return this.meta.attrs;
  }

  get body(): unknown {
    if (!this.tried) {
      this.tried = true;
      this.parsed = this.parse();
    }
    return this.parsed;
  }

  get bodyLength(): number {
    const { buffer, at } = this;
    return at + readU32(buffer, at) - bodyStart(buffer, at);
  }

  private parse(): unknown {
    const { buffer, at } = this;
    if ((buffer[at + OFFSET.flags]! & Flag.JSON) === 0) return undefined;
    return parseJsonBody(buffer.subarray(bodyStart(buffer, at), at + readU32(buffer, at)));
  }
}
