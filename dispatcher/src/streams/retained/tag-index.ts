import { readInput } from '../../filters/message-input.js';
import type { History } from './history.js';
import { HistoryReader } from './history-reader.js';
import { MAX_SKIPPED } from './response-source.js';
import type { RetainedResponse } from './retained-response.js';

/** Heap size of the index for each response and each distinct tag, in bytes. */
const LINK_BYTES = 112;
const sizeOf = (tag: string): number => 128 + 2 * tag.length;

/** The responses with one tag, in sequence order. */
interface Chain {
  readonly tag: string;
  size: number;
  oldest: Link | undefined;
  newest: Link | undefined;
}

interface Link {
  readonly response: RetainedResponse;
  readonly chain: Chain;
  older: Link | undefined;
  newer: Link | undefined;
}

/**
 * A table's responses by tag, including the replaced ones that snapshots still need. Its readers build it in steps,
 * from the oldest response to the newest.
 */
export class TagIndex {
  bytes = 0;
  isClosed = false;
  /** Number of responses that the table has received since the index was last read. */
  unusedFor = 0;
  private readonly chains = new Map<string, Chain>();
  private readonly links = new Map<RetainedResponse, Link>();

  constructor(
    /** The oldest response that is not indexed yet. */
    private pending: RetainedResponse | undefined,
    private readonly onGrowth: () => void,
  ) {}

  /** Takes one step of the build. Returns true if the responses up to a sequence number need no further step. */
  buildUpTo(sequence: number): boolean {
    this.unusedFor = 0;
    if (this.pending === undefined || this.pending.sequence > sequence) return true;
    for (let left = MAX_SKIPPED; left > 0 && this.pending !== undefined; left--) {
      this.link(this.pending);
      this.pending = this.pending.newer;
    }
    this.onGrowth();
    return false;
  }

  add(response: RetainedResponse): void {
    this.unusedFor++;
    if (this.pending === undefined) this.link(response);
  }

  private link(response: RetainedResponse): void {
    const tag = readInput(response.message, 0)?.tag;
    // A response with invalid metadata passes no filter.
    if (tag === undefined) return;
    let chain = this.chains.get(tag);
    if (chain === undefined) {
      chain = { tag, size: 0, oldest: undefined, newest: undefined };
      this.chains.set(tag, chain);
      this.bytes += sizeOf(tag);
    }
    const link: Link = { response, chain, older: chain.newest, newer: undefined };
    if (chain.newest === undefined) chain.oldest = link;
    else chain.newest.newer = link;
    chain.newest = link;
    chain.size++;
    this.links.set(response, link);
    this.bytes += LINK_BYTES;
  }

  /** Must be called while the response is still in the table's list. */
  remove(response: RetainedResponse): void {
    if (response === this.pending) this.pending = response.newer;
    const link = this.links.get(response);
    if (link === undefined) return;
    const { chain, older, newer } = link;
    if (older === undefined) chain.oldest = newer;
    else older.newer = newer;
    if (newer === undefined) chain.newest = older;
    else newer.older = older;
    this.links.delete(response);
    this.bytes -= LINK_BYTES;
    if (--chain.size > 0) return;
    this.chains.delete(chain.tag);
    this.bytes -= sizeOf(chain.tag);
  }

  /** Counts the responses with a tag that are indexed so far, plus one step if the build is unfinished. */
  count(tag: string): number {
    return (this.chains.get(tag)?.size ?? 0) + (this.pending === undefined ? 0 : MAX_SKIPPED);
  }

  firstAbove(tag: string, sequence: number): RetainedResponse | undefined {
    let link = this.chains.get(tag)?.oldest;
    while (link !== undefined && link.response.sequence <= sequence) link = link.newer;
    return link?.response;
  }

  /** Returns the next response with the same tag. */
  following(response: RetainedResponse): RetainedResponse | undefined {
    return this.links.get(response)!.newer?.response;
  }

  close(): void {
    this.isClosed = true;
    this.pending = undefined;
    this.chains.clear();
    this.links.clear();
  }
}

/** Cursor over the responses with one tag. If the table gives up its index, the cursor continues as a scan. */
export class TagReader extends HistoryReader {
  constructor(
    history: History,
    private readonly index: TagIndex,
    private readonly tag: string,
    { after, until, readsRemovals }: { after: number; until: number; readsRemovals: boolean },
  ) {
    super(history, after, until, readsRemovals);
  }

  override get rows(): number {
    return this.index.isClosed ? super.rows : this.index.count(this.tag);
  }

  override peek(wanted: (message: Uint8Array) => boolean): Uint8Array | undefined {
    return this.index.buildUpTo(this.until) ? super.peek(wanted) : undefined;
  }

  protected override firstAbove(sequence: number): RetainedResponse | undefined {
    return this.index.isClosed ? super.firstAbove(sequence) : this.index.firstAbove(this.tag, sequence);
  }

  protected override following(response: RetainedResponse): RetainedResponse | undefined {
    return this.index.isClosed ? super.following(response) : this.index.following(response);
  }
}
