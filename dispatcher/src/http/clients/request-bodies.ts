import type { IncomingMessage, ServerResponse } from 'node:http';
import { TrunklineError } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { Destination } from '../../memory/budget.js';
import { bodyOf, type HttpLimits, MAX_BODY } from '../responses.js';
import { CALL_OVER } from './errors.js';

/**
 * Fraction of the memory limit for all bodies, which are copied twice before they are stored.
 * @limit All plain HTTP bodies in progress | {share} of `memory.limit`, at most {bytes httpLimits.bodyBytes}, half of
 * it for blocked queues | Status 429
 */
const BODY_SHARE = 1 / 8;
/** Maximum size of a short body, in bytes. */
export const SHORT_BODY = 4096;

/** Returns a short body that has arrived with the headers, as most do. Reading it takes no listeners and no wait. */
export function arrivedBody(request: IncomingMessage, max = SHORT_BODY): Buffer | undefined {
  const { complete, readableLength } = request;
  return (complete && readableLength > 0 && readableLength <= Math.min(max, SHORT_BODY) && request.read()) || undefined;
}

/** Reads request bodies, which count against the limit on all bodies and the memory budget until their response ends. */
export class RequestBodies {
  private bytes = 0;

  constructor(
    private readonly core: Core,
    private readonly limits: HttpLimits,
  ) {}

  /**
   * Publishes to a `queue` that lacks memory may use half of the limit, so that they cannot crowd out other requests.
   * @throws TrunklineError MESSAGE_TOO_LARGE, LIMIT_EXCEEDED, ABORTED or CLOSED.
   */
  read(response: ServerResponse, max = MAX_BODY, queue?: Destination): Buffer | Promise<Buffer> {
    const { memory, failures } = this.core;
    const allBodies = Math.min(this.limits.bodyBytes, memory.share(BODY_SHARE));
    let charged = 0;
    let isOver = response.destroyed;
    response.on('close', () => {
      isOver = true;
      this.charge(-charged);
    });
    const admit = (bytes: number) => {
      if (isOver) return CALL_OVER;
      charged += bytes;
      this.charge(bytes);
      if (this.bytes <= (queue?.lacksMemory(charged) ? allBodies / 2 : allBodies)) return undefined;
      failures.note('limit', 'too many large HTTP requests in progress');
      return new TrunklineError('LIMIT_EXCEEDED', 'too many large requests in progress: retry later', {
        retryable: true,
      });
    };
    const body = arrivedBody(response.req, max);
    if (body === undefined) return bodyOf(response.req, max, admit);
    const refusal = admit(body.length);
    if (refusal !== undefined) throw refusal;
    return body;
  }

  private charge(bytes: number): void {
    this.bytes += bytes;
    this.core.memory.incoming.add(bytes);
  }
}
