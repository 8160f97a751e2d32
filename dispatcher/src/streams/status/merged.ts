import type { Stream } from '../stream.js';

/** Explains why a stream that merges its providers lacks the responses of one, apart from an outage that it reports. */
export function missingPart(stream: Stream): string | undefined {
  const { service, code, isNumberedElsewhere } = stream;
  if (service.sendHandler.joins !== true || isNumberedElsewhere) return undefined;
  const node = service.placement?.nodeWithOtherProvider(code);
  if (node === undefined) return undefined;
  return `a provider is connected to node ${node}, but not to the node that merges this stream: connect every provider to all nodes, with the option "everywhere"`;
}
