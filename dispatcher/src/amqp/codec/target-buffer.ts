/** Up to this number of bytes, copying words is faster than creating a view and calling `set`. */
const SHORT = 96;
const NOTHING = new Uint8Array(0);
const NO_VIEW: DataView = new DataView(NOTHING.buffer);

/** A buffer into which messages are assembled from short parts of other buffers, without allocating per part. */
export class TargetBuffer {
  static readonly EMPTY = new TargetBuffer(NOTHING);

  readonly view: DataView;
  /** The buffer from which the latest part was copied. Consecutive parts usually come from the same one. */
  private source: Uint8Array = NOTHING;
  private sourceView = NO_VIEW;

  constructor(readonly bytes: Uint8Array) {
    this.view = viewOf(bytes);
  }

  /** Copies all of `from` to offset `at`, and returns the end offset. */
  put(from: Uint8Array, at: number): number {
    if (from.length > 0) this.bytes.set(from, at);
    return at + from.length;
  }

  /** Copies a range of `from` to offset `at`, and returns the end offset. Keeps `from` alive until `releaseSource`. */
  copy(from: Uint8Array, start: number, end: number, at: number): number {
    const length = end - start;
    if (length > SHORT) return this.put(from.subarray(start, end), at);
    let index = 0;
    if (length >= 8) {
      if (from !== this.source) {
        this.source = from;
        this.sourceView = viewOf(from);
      }
      const { view, sourceView } = this;
      for (; index + 4 <= length; index += 4) view.setInt32(at + index, sourceView.getInt32(start + index, true), true);
    }
    for (const { bytes } = this; index < length; index++) bytes[at + index] = from[start + index]!;
    return at + length;
  }

  releaseSource(): void {
    this.source = NOTHING;
    this.sourceView = NO_VIEW;
  }
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}
