import { keyOf } from './params.js';

/* Protobuf tag bytes of the Meta fields. Each tag is followed by a length and that many bytes. */
const TAG = 0x0a;
const KEY = 0x12;
const ATTRS = 0x1a;
const CONTENT_TYPE = 0x22;
const ID = 0x3a;

/**
 * Extracts only the tag and key from typical metadata, for indexing. Other metadata needs `decodeMeta`.
 * @internal
 */
export class MetaScan {
  private bytes: Uint8Array = NOTHING;
  private tagAt = 0;
  private tagEnd = 0;
  private keyAt = 0;
  private keyEnd = 0;
  private tagText: string | undefined = undefined;
  private keyText: string | undefined = undefined;

  /** Scans the metadata. Returns false if the caller must fall back to `decodeMeta`. */
  begin(bytes: Uint8Array, start: number, end: number): boolean {
    this.bytes = bytes;
    this.tagAt = 0;
    this.tagEnd = 0;
    this.keyAt = 0;
    this.keyEnd = 0;
    this.tagText = undefined;
    this.keyText = undefined;
    for (let at = start; at < end;) {
      const field = bytes[at]!;
      const length = at + 1 < end ? bytes[at + 1]! : 128;
      const from = at + 2;
      const to = from + length;
      if (length > 127 || to > end) return false;
      if (field === TAG) {
        this.tagAt = from;
        this.tagEnd = to;
      } else if (field === KEY) {
        this.keyAt = from;
        this.keyEnd = to;
      } else if (field !== ATTRS && field !== CONTENT_TYPE && field !== ID) return false;
      at = to;
    }
    return this.isAscii(this.tagAt, this.tagEnd) && this.isAscii(this.keyAt, this.keyEnd);
  }

  private isAscii(start: number, end: number): boolean {
    for (let at = start; at < end; at++) if (this.bytes[at]! > 127) return false;
    return true;
  }

  get tag(): string {
    this.tagText ??= this.text(this.tagAt, this.tagEnd);
    return this.tagText;
  }

  get key(): string {
    this.keyText ??= this.text(this.keyAt, this.keyEnd);
    return this.keyText;
  }

  private text(start: number, end: number): string {
    return start === end ? '' : keyOf(this.bytes, start, end);
  }
}

const NOTHING = new Uint8Array(0);
