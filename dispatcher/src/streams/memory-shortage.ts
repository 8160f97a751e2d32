import { TrunklineError } from '@trunkline/proto';
import type { Core } from '../core/core.js';
import { counted, listText } from '../core/words.js';
import type { Effect } from '../routing/plan/effect.js';
import type { Registry } from './registry.js';
import { RingHistory } from './retained/ring.js';
import type { Service } from './services.js';
import type { Stream } from './stream.js';

const REASON = 'the dispatcher has no memory for this stream: try again later, or raise memory.limit';

/** @throws TrunklineError LIMIT_EXCEEDED if there is no memory for a new stream of the service, even with shortened rings. */
export function checkMemoryFor(service: Service, code: number): void {
  const { core, leftovers } = service;
  if (service.definitionOf(code).keep.mode === 'none' || core.memory.makeRoomForStream()) return;
  // A stream that only lingers gives up its place.
  const { size } = leftovers.streams;
  leftovers.closeStreams(() => leftovers.streams.size < size);
  if (leftovers.streams.size === size) throw new TrunklineError('LIMIT_EXCEEDED', REASON, { retryable: true });
}

/** Ends streams until `bytes` of retained responses are released: lingering ones, then the largest and newest. */
export function releaseStreams({ memory, log }: Core, registry: Registry, bytes: number): void {
  const target = memory.retained.bytes - bytes;
  const isEnough = () => memory.retained.bytes <= target;
  memory.retained.dropIndexes();
  for (const { leftovers, kind, definition } of registry.allServices())
    if (kind.yieldsMemory(definition)) leftovers.closeStreams(isEnough);
  let streams = 0;
  for (const stream of largestFirst(registry, ({ history }) => history!.memoryBytes)) {
    if (isEnough()) break;
    stream.end({ code: 'LIMIT_EXCEEDED', message: REASON, retryable: true });
    streams++;
  }
  if (streams > 0)
    log.warn({ failure: 'limit', streams, limit: memory.limit }, 'ended streams to stay within memory.limit');
}

function largestFirst(registry: Registry, sizeOf: (stream: Stream) => number): Stream[] {
  const retaining = [...registry.allStreams()].filter(({ history }) => history?.hasValues).reverse();
  return retaining.sort((one, other) => sizeOf(other) - sizeOf(one));
}

/** Warns of what a lower `memory.limit` would take from the streams. */
export function memoryEffects({ memory }: Core, registry: Registry, limit: number | undefined): Effect[] {
  const { shortened, ended, refuses } = memory.forecast(limit);
  const streams = ended > 0 ? streamsToEnd(registry, ended) : [];
  const names = [...new Set(streams.map(({ service }) => service.definition.name))];
  const effects = [
    ...(shortened > 0 ? ['rings give up old responses'] : []),
    ...(streams.length > 0
      ? [`about ${counted(streams.length, 'stream')} of ${listText(names)} will end with LIMIT_EXCEEDED`]
      : []),
    ...(refuses ? ['new streams with "keep" may be refused'] : []),
  ];
  if (effects.length === 0) return [];
  return [{ kind: 'warning', text: `memory.limit is too low for the retained responses: ${effects.join('; ')}` }];
}

/** Returns the streams with subscribers that `releaseStreams` would end, once the rings have been shortened. */
function streamsToEnd(registry: Registry, bytes: number): Stream[] {
  const sizeOf = ({ history }: Stream) =>
    history!.memoryBytes - (history instanceof RingHistory ? history.oldBytes : 0);
  const lingers = (stream: Stream) => stream.service.leftovers.streams.has(stream);
  const all = largestFirst(registry, sizeOf);
  let left = all.filter(lingers).reduce((rest, stream) => rest - sizeOf(stream), bytes);
  const ended: Stream[] = [];
  for (const stream of all) {
    if (left <= 0 || lingers(stream)) continue;
    ended.push(stream);
    left -= sizeOf(stream);
  }
  return ended;
}
