import type { IncomingMessage, ServerResponse } from 'node:http';
import { type ErrorCode, TrunklineError, writeJson } from '@trunkline/proto';

/** What clients may take of memory and time. */
export interface HttpLimits {
  /** Connections at a time. When there are so many, those that wait for a next request are closed. */
  readonly connections: number;
  /** Longest for a request with its body, ms. */
  readonly requestMs: number;
  /** How long a client may take for an answer, ms. */
  readonly takeMs: number;
  /** Bytes of all answers that clients have not taken yet. Beyond it they are asked to come again later. */
  readonly unsentBytes: number;
}

export const httpLimits: HttpLimits = {
  connections: 256,
  requestMs: 10_000,
  takeMs: 30_000,
  unsentBytes: 64 * 1024 * 1024,
};

/** Longest body of a request, bytes. */
export const MAX_BODY = 64 * 1024;

/** With every answer: nothing of it is a page, may be put into one, or is kept. */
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

/** Sends answers, within a bound of memory and of time. */
export class HttpResponder {
  private unsent = 0;

  constructor(private readonly limits: HttpLimits) {}

  send(
    response: ServerResponse,
    status: number,
    type: string,
    body: string | Uint8Array,
    headers: Readonly<Record<string, string>> = {},
  ): void {
    if (response.destroyed || response.headersSent) return;
    const bytes = typeof body === 'string' ? Buffer.from(body) : body;
    if (this.unsent > 0 && this.unsent + bytes.length > this.limits.unsentBytes) {
      response.writeHead(503, { ...common, 'retry-after': '5', 'content-length': '0' }).end();
      return;
    }
    this.unsent += bytes.length;
    const limit = setTimeout(() => response.destroy(), this.limits.takeMs).unref();
    response.once('close', () => {
      clearTimeout(limit);
      this.unsent -= bytes.length;
    });
    response.writeHead(status, { ...common, 'content-type': type, 'content-length': bytes.length, ...headers });
    response.end(bytes);
  }

  /** Begins an answer that goes on until the client leaves. */
  begin(response: ServerResponse, type: string): void {
    response.writeHead(200, { ...common, 'content-type': type });
    response.flushHeaders();
  }

  json(response: ServerResponse, text: string): void {
    this.send(response, 200, 'application/json', `${text}\n`);
  }

  /** An error as JSON. The texts of it may be those of peers, and stay texts. */
  fail(response: ServerResponse, status: number, code: ErrorCode, message: string, retryable = false): void {
    const text = writeJson({ error: { code, message, retryable } })!;
    const more: Readonly<Record<number, Readonly<Record<string, string>>>> = {
      401: { 'www-authenticate': 'Bearer realm="trunkline"' },
      // the rest of the body is not read
      413: { connection: 'close' },
    };
    this.send(response, status, 'application/json', `${text}\n`, more[status]);
  }

  /** An error of the dispatcher. One that it does not know by a code is a fault, and is thrown. */
  refuse(response: ServerResponse, error: unknown): void {
    if (!(error instanceof TrunklineError)) throw error;
    this.fail(response, statuses[error.code] ?? 400, error.code, error.message, error.retryable);
  }
}

/** The body of a request. @throws TrunklineError LIMIT_EXCEEDED, ABORTED */
export async function bodyOf(request: IncomingMessage, max = MAX_BODY): Promise<Buffer> {
  const parts: Buffer[] = [];
  let length = 0;
  try {
    for await (const part of request.iterator({ destroyOnReturn: false })) {
      parts.push(part as Buffer);
      length += (part as Buffer).length;
      if (length > max) break;
    }
  } catch {
    throw new TrunklineError('ABORTED', 'the request did not come to its end');
  }
  if (length > max) throw new TrunklineError('MESSAGE_TOO_LARGE', `a request has at most ${max} bytes`);
  return Buffer.concat(parts, length);
}
