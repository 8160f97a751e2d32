import type { Provider } from '../../providers/provider.js';
import { servesCalls } from '../../streams/answers/call-rules.js';
import type { Stream } from '../../streams/stream.js';
import type { KnownNodes } from '../membership/known-nodes.js';
import type { NodeLinks } from './node-links.js';

/**
 * Lets the new owner of a declared call join the run that a previous owner is completing (PROTOCOL.md §42). A keyed retry that
 * only waited for the end of that run would start another.
 */
export class EarlierRuns {
  /** A lease lists only hashes, so a node may be completing another request, such as one with another execution key. */
  private readonly refusals = new WeakMap<Stream, readonly Provider[]>();

  constructor(
    private readonly nodes: KnownNodes,
    private readonly links: NodeLinks,
  ) {}

  /** Returns the link to a node that may be running the stream's call. */
  find(stream: Stream): Provider | undefined {
    // A request for the next run must wait for the release instead.
    if (!servesCalls(stream) || stream.run !== undefined) return undefined;
    return this.nodes
      .finishing(stream.code, stream.params)
      .map((node) => this.links.get(node)?.provider)
      .find((provider) => provider?.up && !this.refusals.get(stream)?.includes(provider));
  }

  /** Whether the stream has its request at such a node. */
  isJoined(stream: Stream): boolean {
    const provider = this.find(stream);
    return provider !== undefined && stream.upstreamOf(provider) !== undefined;
  }

  refused(stream: Stream, provider: Provider): void {
    if (provider === this.find(stream)) this.refusals.set(stream, [...(this.refusals.get(stream) ?? []), provider]);
  }
}
