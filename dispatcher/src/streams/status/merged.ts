import type { Stream } from '../stream.js';

/** Explains why a stream that merges its providers lacks the responses of one that has reported no outage. */
export function missingPart({ service, code, upstreams, isNumberedElsewhere }: Stream): string | undefined {
  if (isNumberedElsewhere) return undefined;
  // An upstream dispatcher is also stale after its provider has left for good.
  if (upstreams.some(({ state, provider }) => state === 'stale' && provider.relay === undefined))
    return 'one of the merged providers is silent';
  const node = service.placement?.nodeWithOtherProvider(code);
  if (node === undefined) return undefined;
  return `a provider is connected to node ${node}, but not to the node that merges this stream: connect every provider to all nodes, with the option "everywhere"`;
}
