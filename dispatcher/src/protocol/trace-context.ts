// The syntax of a trace context: https://www.w3.org/TR/trace-context/
import { payload } from '@trunkline/proto/internal';

/** Version, trace ID, parent ID and flags. Only a version after 00 may have further fields. */
const TRACEPARENT = /^(?!ff|00.{54})[\da-f]{2}-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}(-[!-~]*)?$/;
const PRINTABLE = /^[\t -~]+$/;
const MEMBER = /^[a-z\d][a-z\d_*/@-]{0,255}=[^\t=]{1,256}$/;
/** @limit Members of a `tracestate` | {count} | The field is dropped. */
const MAX_MEMBERS = 32;

const isField = (value: unknown): value is string =>
  typeof value === 'string' && value.length <= payload.MAX_TRACE_FIELD;

function isState(text: string): boolean {
  const members = text.split(',').flatMap((member) => member.trim() || []);
  return PRINTABLE.test(text) && members.length <= MAX_MEMBERS && members.every((member) => MEMBER.test(member));
}

/** Returns the valid part of a trace context. A `tracestate` has no meaning without its `traceparent`. */
export function validTrace(traceparent: unknown, tracestate: unknown): payload.Trace | undefined {
  if (!isField(traceparent) || !TRACEPARENT.test(traceparent)) return undefined;
  return isField(tracestate) && isState(tracestate) ? { traceparent, tracestate } : { traceparent };
}
