/** What is kept for a subscriber that joined. An outbox reads it, from the oldest response on, as its session has credit. */
export interface KeptSnapshot {
  /** Line id of its messages. */
  readonly line: number;
  /** Set when every response was read. */
  readonly isOver: boolean;
  /** The next response, until `advance`. Without one it is over, or very many were left out: ask again when there is time. */
  look(): Uint8Array | undefined;
  /** Goes on behind the response, of so many bytes, that `look` has found. */
  advance(bytes: number): void;
  /** Notes that the response, which `look` has found, is longer than the subscriber takes. */
  miss(message: Uint8Array): void;
  /** A GAP for what was noted as missed, to be sent before what follows. */
  takeGap(): Uint8Array | undefined;
  /** What the subscriber is told when it has everything: control messages and SNAPSHOT_END, one by one. */
  end(): readonly Uint8Array[];
  /** The reading goes on later: until `close` nothing may vanish that the subscriber has to get. Once is enough. */
  hold(): void;
  close(): void;
}

/** Stands where a snapshot was that another entry has taken over. */
export const NOTHING_KEPT: KeptSnapshot = {
  line: 0,
  isOver: true,
  look: () => undefined,
  advance: () => {},
  miss: () => {},
  takeGap: () => undefined,
  end: () => [],
  hold: () => {},
  close: () => {},
};
