// Applies the body of a contract to the responses of a provider (PROTOCOL.md §51).

import { Flag, OFFSET, readU32, TrunklineError } from '@trunkline/proto/internal';
import { type Boundary, orMisfit } from '../bodies/boundary.js';
import type { Ending, Upstream } from '../providers/upstream.js';
import { declaresEvents } from '../routing/service.js';
import { waitingOf } from '../streams/answers/waiting.js';
import { unknownOutcome } from '../streams/commands/command.js';
import { responsesLost } from '../streams/retained/completeness.js';
import { ensureSource } from '../streams/status/source-health.js';
import { streamOf } from '../streams/status/upstream-events.js';

interface Misfit {
  readonly problem: string;
  readonly isFinal: boolean;
}

interface Declared {
  /** The responses before the first misfit, without their undeclared fields. */
  readonly responses: Uint8Array;
  readonly count: number;
  readonly misfit: Misfit | undefined;
  /** The offset after the misfit, or else after the last response. */
  readonly end: number;
}

/** @param sent Consecutive responses. */
export function declaredResponses(boundary: Boundary, sent: Uint8Array): Declared {
  const messages: Uint8Array[] = [];
  let misfit: Misfit | undefined;
  let length = 0;
  let isChanged = false;
  let at = 0;
  for (; at < sent.length; at += readU32(sent, at)) {
    const original = sent.subarray(at, at + readU32(sent, at));
    const message = orMisfit(() => boundary.message(original));
    if (message instanceof TrunklineError) {
      misfit = { problem: message.message, isFinal: (sent[at + OFFSET.flags]! & Flag.FINAL) !== 0 };
      break;
    }
    messages.push(message);
    length += message.length;
    isChanged ||= message !== original;
  }
  const count = messages.length;
  const end = misfit === undefined ? at : at + readU32(sent, at);
  if (!isChanged) return { responses: sent.subarray(0, at), count, misfit, end };
  if (count === 1) return { responses: messages[0]!, count, misfit, end };
  const responses = new Uint8Array(length);
  at = 0;
  for (const message of messages) {
    responses.set(message, at);
    at += message.length;
  }
  return { responses, count, misfit, end };
}

/** Replaces an event with a gap, because another run could repeat the earlier events and meet the same misfit. */
export function dropMisfit(upstream: Upstream, { problem, isFinal }: Misfit, receivedAt: number): void {
  const stream = streamOf(upstream);
  if (isFinal || upstream.state === 'closed' || !declaresEvents(stream.service.definition)) {
    refuseResponse(upstream, problem);
    return;
  }
  noteFailure(upstream, problem);
  upstream.answerReceived(receivedAt);
  responsesLost(stream, upstream, () => ensureSource(stream).gap(receivedAt), false);
}

function noteFailure(upstream: Upstream, problem: string): Ending {
  const stream = streamOf(upstream);
  const { name, kind, retry } = stream.service.definition;
  // The calls of a source are not declared as such.
  const isSourceCall = upstream.provider.runsSources && (retry === undefined || waitingOf(stream) === 'caller');
  const message = `a response does not fit the contract of ${name}: ${problem}`;
  const ending = { code: 'HANDLER_FAILED', message, retryable: kind !== 'call' && !isSourceCall } as const;
  stream.core.failures.noteEnding('provider', ending, stream.code);
  return ending;
}

/** Ends the run of a handler as its exception would, because a response cannot be delivered. */
export function refuseResponse(upstream: Upstream, problem: string): void {
  if (upstream.state === 'closed') return;
  const stream = streamOf(upstream);
  const ending = noteFailure(upstream, problem);
  upstream.close(true);
  if (stream.command === undefined) upstream.end(ending);
  else stream.end(unknownOutcome(ending.message));
}
