import { TrunklineError } from '@trunkline/proto';
import type { Core } from '../core/core.js';
import type { Registry } from './registry.js';
import type { Service } from './services.js';

const REASON = 'the dispatcher has no memory for this stream: try again later, or raise memory.limit';

/** @throws TrunklineError LIMIT_EXCEEDED if there is no memory for a new stream of the service, even with shortened rings. */
export function checkMemoryFor({ core, definition, leftovers }: Service): void {
  if (definition.keep.mode === 'none' || core.memory.makeRoomForStream()) return;
  // A stream that only lingers gives up its place.
  const { size } = leftovers.streams;
  leftovers.closeStreams(() => leftovers.streams.size < size);
  if (leftovers.streams.size === size) throw new TrunklineError('LIMIT_EXCEEDED', REASON, { retryable: true });
}

/** Ends streams until `bytes` of retained responses are released: lingering ones, then the largest and newest. */
export function releaseStreams({ memory, log }: Core, registry: Registry, bytes: number): void {
  const target = memory.retained.bytes - bytes;
  const isEnough = () => memory.retained.bytes <= target;
  for (const { leftovers } of registry.allServices()) leftovers.closeStreams(isEnough);
  const retaining = [...registry.allStreams()].filter(({ history }) => history?.hasValues).reverse();
  let streams = 0;
  for (const stream of retaining.sort((one, other) => other.history!.memoryBytes - one.history!.memoryBytes)) {
    if (isEnough()) break;
    stream.end({ code: 'LIMIT_EXCEEDED', message: REASON, retryable: true });
    streams++;
  }
  if (streams > 0)
    log.warn({ failure: 'limit', streams, limit: memory.limit }, 'ended streams to stay within memory.limit');
}
