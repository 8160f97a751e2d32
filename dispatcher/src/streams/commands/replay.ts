import { Flag, OFFSET, singleMessage, TrunklineError, Type, writeU32, writeU53 } from '@trunkline/proto/internal';
import { orMisfit } from '../../bodies/boundary.js';
import { isSuccess } from '../../providers/upstream.js';
import { CACHED, updateStatus } from '../status/stream-status.js';
import type { Stream } from '../stream.js';
import type { Outcome } from './outcome-list.js';

/** Sends a response that has been held back or kept, or else an empty one, as the stream's final response. */
export function sendResult(stream: Stream, result: Uint8Array | undefined): void {
  if (stream.status === 'pending') {
    stream.generation = stream.core.nextGeneration();
    updateStatus(stream, CACHED);
  }
  const message = result === undefined ? singleMessage({ type: Type.RESPONSE, code: stream.code }) : result.slice();
  message[OFFSET.flags]! |= Flag.FINAL;
  writeU32(message, OFFSET.line, stream.line);
  writeU32(message, OFFSET.generation, stream.generation);
  writeU53(message, OFFSET.sequence, ++stream.sequence);
  stream.deliver(message, 0, message.length, 1);
}

/** Ends a new stream with a kept outcome. The caller's role filter applies as usual. */
export function replayOutcome(stream: Stream, { result, ending }: Pick<Outcome, 'result' | 'ending'>): void {
  // A reload may have changed the body since the outcome was kept.
  const declared = result && orMisfit(() => stream.service.boundary?.message(result) ?? result);
  if (declared instanceof TrunklineError) {
    stream.end({
      code: 'OUTCOME_UNKNOWN',
      message: `the kept answer no longer fits the contract: ${declared.message}`,
    });
    return;
  }
  if (isSuccess(ending)) sendResult(stream, declared);
  stream.end(ending);
}
