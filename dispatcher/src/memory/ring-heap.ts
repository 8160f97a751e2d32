/** A stream's ring of retained responses. Only `RingHeap` assigns its fields. */
export interface Ring {
  /** Size of all responses except the newest, in bytes. */
  oldBytes: number;
  /** Position in the heap, while `oldBytes` is above 0. */
  heapIndex: number;
  /** Frees the oldest response, and reports the new size to the heap. */
  discardOldest(): void;
}

/** A binary max-heap of the rings that have old responses, so that finding the largest never takes a scan. */
export class RingHeap {
  /** Sum of the rings' `oldBytes`. */
  oldBytes = 0;
  private readonly rings: Ring[] = [];

  get largest(): Ring | undefined {
    return this.rings[0];
  }

  /** Adds or moves a ring, or removes it if `oldBytes` is 0. */
  update(ring: Ring, oldBytes: number): void {
    if (oldBytes === ring.oldBytes) return;
    const { rings } = this;
    const index = ring.oldBytes === 0 ? rings.push(ring) - 1 : ring.heapIndex;
    this.oldBytes += oldBytes - ring.oldBytes;
    ring.oldBytes = oldBytes;
    const moved = oldBytes === 0 ? rings.pop()! : ring;
    if (index < rings.length) this.sift(moved, index);
  }

  private sift(ring: Ring, from: number): void {
    const { rings } = this;
    let index = from;
    while (index > 0) {
      const parent = (index - 1) >> 1;
      if (rings[parent]!.oldBytes >= ring.oldBytes) break;
      this.place(rings[parent]!, index);
      index = parent;
    }
    for (let child = 2 * index + 1; child < rings.length; child = 2 * index + 1) {
      if (child + 1 < rings.length && rings[child + 1]!.oldBytes > rings[child]!.oldBytes) child++;
      if (rings[child]!.oldBytes <= ring.oldBytes) break;
      this.place(rings[child]!, index);
      index = child;
    }
    this.place(ring, index);
  }

  private place(ring: Ring, index: number): void {
    this.rings[index] = ring;
    ring.heapIndex = index;
  }
}
