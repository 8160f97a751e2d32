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

/** Whether the stream is a table that would merge the rows of an upstream dispatcher with others. */
export function mergesRelayedTable(stream: Stream): boolean {
  const { sendHandler, definition } = stream.service;
  const { inherits, providers } = definition;
  const hasSeveral = providers !== 'dynamic' && providers.length > 1;
  return sendHandler.joins === true && stream.isTable && inherits !== undefined && hasSeveral;
}
