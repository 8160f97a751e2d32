// Applies the body of a contract to the responses of a provider (PROTOCOL.md §51).
import { readU32, TrunklineError } from '@trunkline/proto/internal';
import { type Boundary, orMisfit } from '../bodies/boundary.js';
import type { Upstream } from '../providers/upstream.js';
import { unknownOutcome } from '../streams/commands/command.js';
import { streamOf } from '../streams/status/upstream-events.js';

export const OTHER_BODY = 'the source runner has another body than the dispatcher; give both the same contract';

interface Declared {
  /** The responses before the first misfit, without their undeclared fields. */
  readonly responses: Uint8Array;
  readonly count: number;
  readonly misfit: TrunklineError | undefined;
}

/** @param sent Consecutive responses. */
export function declaredResponses(boundary: Boundary, sent: Uint8Array): Declared {
  const messages: Uint8Array[] = [];
  let misfit: TrunklineError | undefined;
  let length = 0;
  let at = 0;
  for (; at < sent.length; at += readU32(sent, at)) {
    const message = orMisfit(() => boundary.message(sent.subarray(at, at + readU32(sent, at))));
    if (message instanceof TrunklineError) {
      misfit = message;
      break;
    }
    messages.push(message);
    length += message.length;
  }
  const count = messages.length;
  if (length === at) return { responses: sent.subarray(0, at), count, misfit };
  if (count === 1) return { responses: messages[0]!, count, misfit };
  const responses = new Uint8Array(length);
  at = 0;
  for (const message of messages) {
    responses.set(message, at);
    at += message.length;
  }
  return { responses, count, misfit };
}

/** Ends the run of a handler as its exception would, because a response cannot be delivered. */
export function refuseResponse(upstream: Upstream, problem: string): void {
  if (upstream.state === 'closed') return;
  const stream = streamOf(upstream);
  const { name, kind } = stream.service.definition;
  const message = `a response does not fit the contract of ${name}: ${problem}`;
  const ending = { code: 'HANDLER_FAILED', message, retryable: kind !== 'call' } as const;
  stream.core.failures.noteEnding('provider', ending, stream.code);
  upstream.close(true);
  if (stream.command === undefined) upstream.end(ending);
  else stream.end(unknownOutcome(message));
}
