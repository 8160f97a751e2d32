import type { payload } from '@trunkline/proto';

/** How much one reader of a session may get: no bound, unless its client has said that its handlers are behind (FLOW). */
export class ReaderFlow {
  /** Bytes that it may still get. */
  private room = Number.POSITIVE_INFINITY;
  /** What its handlers were not done with when the client last said so, bytes. */
  held = 0;
  /** Since when its handlers are behind, ms of the clock; undefined: they are not. */
  since: number | undefined = undefined;

  get hasRoom(): boolean {
    return this.room > 0;
  }

  spend(bytes: number): void {
    this.room -= bytes;
  }

  set({ room, held, open }: payload.Flow, now: number): void {
    this.room = open ? Number.POSITIVE_INFINITY : room;
    this.held = held;
    this.since = open ? undefined : (this.since ?? now);
  }
}
