import { ENTRY_BYTES, type TopicState } from './topic-state.js';

/** @limit Values of a service's topics without subscribers | {bytes} | The quietest topic loses its value. */
const MAX_BYTES = 8 * 1024 * 1024;

/**
 * The topics of one service that a feed sends unasked and that have no subscribers. The feed may send their values only
 * when the connection opens. The topics that have been quiet for longest are forgotten first.
 */
export class UnrequestedTopics {
  private readonly states = new Map<string, TopicState>();
  private bytes = 0;

  get all(): Iterable<TopicState> {
    return this.states.values();
  }

  get names(): Iterable<string> {
    return this.states.keys();
  }

  /** Changes the state of a topic. Without `create`, one that is not remembered stays unknown. */
  update(name: string, change: (state: TopicState) => void, create?: () => TopicState): void {
    const state = this.take(name) ?? create?.();
    if (state === undefined) return;
    change(state);
    this.put(name, state);
  }

  take(name: string): TopicState | undefined {
    const state = this.states.get(name);
    if (this.states.delete(name)) this.bytes -= sizeOf(name, state!);
    return state;
  }

  put(name: string, state: TopicState): void {
    this.states.set(name, state);
    this.bytes += sizeOf(name, state);
    if (this.bytes <= MAX_BYTES) return;
    // Iterating a Map from its start skips all deleted entries, so several are deleted at a time.
    for (const oldest of this.states.keys()) {
      if (this.bytes <= 0.9 * MAX_BYTES) break;
      this.take(oldest)!.close();
    }
  }

  clear(): void {
    for (const name of this.names) this.take(name)!.close();
  }
}

const sizeOf = (name: string, { bytes }: TopicState): number => name.length + bytes + 8 * ENTRY_BYTES;
