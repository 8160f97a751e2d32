import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { type ErrorCode, TrunklineError, writeJson } from '@trunkline/proto/internal';
import { isUndecided } from '../access/authentication-error.js';
import type { Failures } from '../core/failures.js';
import { PacedWriter, SLICE_BYTES } from './paced-writer.js';

/** Memory and time limits for HTTP clients. */
export interface HttpLimits {
  /**
   * Maximum number of requests in progress, including live views. Further requests get status 503, except for health
   * checks and metrics.
   */
  readonly connections: number;
  /**
   * Maximum number of keep-alive connections. The responses on further connections have `Connection: close`. It is
   * below `sockets`, so that new connections have room even if all of these are busy.
   */
  readonly keepAliveConnections: number;
  /** Maximum number of open connections, not counting sessions and idle keep-alive connections. */
  readonly sockets: number;
  /** Maximum total memory of pipelined requests that wait for an earlier response, in bytes. */
  readonly pipelinedBytes: number;
  /** Timeout for receiving a request including its body, in milliseconds. */
  readonly requestMs: number;
  /** Time after which a client that accepts no data of a response is disconnected, in milliseconds. */
  readonly takeMs: number;
  /** Maximum total size of unsent responses, in bytes. Beyond this limit, requests get status 503 with Retry-After. */
  readonly unsentBytes: number;
  /** Maximum total size of the bodies of requests and publishes in progress, in bytes. */
  readonly bodyBytes: number;
  /** Interval of the keep-alive bytes on a stream, in milliseconds. */
  readonly keepAliveMs: number;
}

/**
 * @commonLimit Admin requests and live views in progress | {count httpLimits.connections} | Status 503, except for
 * health checks and metrics
 * @limit Open connections, except sessions, plain HTTP and idle keep-alive ones | {count httpLimits.sockets} | The one
 * that has waited longest for its first request is closed.
 * @limit Waiting pipelined requests | {bytes httpLimits.pipelinedBytes} in total | The connection is closed.
 * @limit Unread responses | {bytes httpLimits.unsentBytes} in total, and {ms httpLimits.takeMs} without progress | New
 * requests get status 503, and the slow connection is closed.
 */
export const httpLimits: HttpLimits = {
  connections: 256,
  keepAliveConnections: 3072,
  sockets: 4096,
  pipelinedBytes: 32 * 1024 * 1024,
  requestMs: 10_000,
  takeMs: 30_000,
  unsentBytes: 64 * 1024 * 1024,
  bodyBytes: 64 * 1024 * 1024,
  keepAliveMs: 15_000,
};

/** @limit Admin request | {bytes} | Status 413 */
export const MAX_BODY = 64 * 1024;

/** Responses up to this many bytes, such as health checks and errors, are sent even at the limit on unsent bytes. */
const SMALL_BODY = 1024;

/** Default headers of every response. They forbid active content, framing and caching. */
const common = {
  'content-security-policy': "default-src 'none'; frame-ancestors 'none'",
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'no-referrer',
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'cache-control': 'no-store',
} as const;

const statuses: Partial<Record<ErrorCode, number>> = {
  UNAUTHENTICATED: 401,
  FORBIDDEN: 403,
  UNKNOWN_SERVICE: 404,
  MESSAGE_TOO_LARGE: 413,
  LIMIT_EXCEEDED: 429,
  SHUTTING_DOWN: 503,
  DISCONNECTED: 503,
  STORE_FAILED: 500,
  STORE_FULL: 507,
  STATE_INVALID: 500,
};

/** Applications treat status 401 as a logout, so it is only for credentials that have been checked. */
export const statusOf = (error: TrunklineError): number => (isUndecided(error) ? 503 : (statuses[error.code] ?? 400));

/** Sends HTTP responses and enforces the limits on unsent bytes and stalled clients. */
export class HttpResponder {
  private unsent = 0;
  /** `headers` without Cache-Control, as alternating names and values. */
  private readonly fixed: readonly string[];

  /** The headers of every response. */
  private readonly headers: Readonly<Record<string, string>>;

  constructor(
    private readonly limits: HttpLimits,
    private readonly failures: Failures,
    headers: Readonly<Record<string, string>> = {},
  ) {
    this.headers = { ...common, ...headers };
    this.fixed = Object.entries(this.headers).flatMap((pair) => (pair[0] === 'cache-control' ? [] : pair));
  }

  /** Returns complete headers as alternating names and values. Such a list is cheaper to build than a merged object. */
  headerList(cacheControl: string, more: readonly string[]): string[] {
    return [...this.fixed, 'cache-control', cacheControl, ...more];
  }

  send(
    response: ServerResponse,
    status: number,
    type: string,
    body: string | Uint8Array,
    headers: Readonly<Record<string, string>> = {},
  ): void {
    const bytes = typeof body === 'string' ? Buffer.from(body) : body;
    const all = { ...this.headers, 'content-type': type, 'content-length': bytes.length, ...headers };
    this.write(response, status, all, bytes);
  }

  /**
   * Like `send`, with the complete headers.
   * @param body A string has one character per byte, and must be short.
   */
  write(
    response: ServerResponse,
    status: number,
    headers: OutgoingHttpHeaders | string[],
    body: string | Uint8Array,
  ): void {
    if (response.destroyed || response.headersSent) return;
    const { length } = body;
    if (length > SMALL_BODY && this.unsent > 0 && this.unsent + length > this.limits.unsentBytes) {
      this.failures.note('limit', 'too many bytes of HTTP responses wait for slow readers');
      response.writeHead(503, { ...this.headers, 'retry-after': '5', 'content-length': '0' }).end();
      return;
    }
    response.writeHead(status, headers);
    const isShort = typeof body === 'string' || length <= SLICE_BYTES;
    // The operating system usually takes a short response at once, which then needs no timer.
    if (isShort && response.end(body, 'latin1').writableLength === 0) return;
    this.unsent += length;
    response.once('close', () => {
      this.unsent -= length;
    });
    new PacedWriter(response, response, this.limits.takeMs).end(isShort ? [] : [body]);
  }

  /** Starts a streaming response that lasts until the client disconnects. The response to HEAD ends at once. */
  begin(response: ServerResponse, type: string, cacheControl = 'no-store'): void {
    // Without X-Accel-Buffering, nginx holds the lines back until its buffer is full.
    response.writeHead(200, this.headerList(cacheControl, ['content-type', type, 'x-accel-buffering', 'no']));
    if (response.req.method === 'HEAD') response.end();
    else response.flushHeaders();
  }

  /** Sends status 204, which must have neither a body nor a length. */
  empty(response: ServerResponse, headers: Readonly<Record<string, string>> = {}): void {
    if (!response.destroyed && !response.headersSent) response.writeHead(204, { ...this.headers, ...headers }).end();
  }

  json(response: ServerResponse, text: string, status = 200): void {
    const line = `${text}\n`;
    // Node.js sends a string in one piece with the headers.
    const body = line.length <= SMALL_BODY && Buffer.byteLength(line) === line.length ? line : Buffer.from(line);
    const headers = this.headerList('no-store', [
      'content-type',
      'application/json',
      'content-length',
      `${body.length}`,
    ]);
    this.write(response, status, headers, body);
  }

  /** Sends an error as JSON. The message may contain client input, so the response is never HTML. */
  fail(response: ServerResponse, status: number, code: ErrorCode, message: string, retryable = false): void {
    this.sendError(response, status, { error: { code, message, retryable } });
  }

  /** Like `fail`, for a body with further fields. */
  sendError(response: ServerResponse, status: number, body: object): void {
    const text = writeJson(body)!;
    const more: Readonly<Record<number, Readonly<Record<string, string>>>> = {
      401: { 'www-authenticate': 'Bearer realm="trunkline"' },
      // Close the connection, so that the client can stop sending the body.
      413: { connection: 'close' },
      503: { 'retry-after': '1' },
    };
    this.send(response, status, 'application/json', `${text}\n`, more[status]);
  }

  /** Sends an error with the matching HTTP status. */
  refuse(response: ServerResponse, error: TrunklineError): void {
    this.fail(response, statusOf(error), error.code, error.message, error.retryable);
  }
}

/**
 * Reads a request body. The rest of a refused body is discarded as it arrives.
 * @param admit Called with the size of each part. Returns an error to stop reading.
 * @throws TrunklineError MESSAGE_TOO_LARGE, ABORTED, or the error that `admit` returned.
 */
export function bodyOf(
  request: IncomingMessage,
  max = MAX_BODY,
  admit?: (bytes: number) => TrunklineError | undefined,
): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const parts: Buffer[] = [];
    let length = 0;
    const closed = () => {
      if (request.readableEnded) return;
      reject(new TrunklineError('ABORTED', 'the connection closed before the request body was complete'));
    };
    const add = (part: Buffer) => {
      parts.push(part);
      length += part.length;
      const refusal = admit?.(part.length);
      if (length <= max && refusal === undefined) return;
      request.off('data', add).resume();
      parts.length = 0;
      const message = `the request body exceeds the limit of ${max} bytes`;
      reject(length > max ? new TrunklineError('MESSAGE_TOO_LARGE', message) : refusal);
    };
    if (request.destroyed) closed();
    request.on('data', add).on('close', closed);
    request.on('end', () => resolve(Buffer.concat(parts.splice(0))));
  });
}

/** Returns the bearer token of a request, or an empty string. */
export const tokenOf = ({ headers }: IncomingMessage): string =>
  /^Bearer +(.+)$/i.exec(headers.authorization ?? '')?.[1] ?? '';
