import { type IncomingMessage, request as plainRequest, type RequestOptions } from 'node:http';
import { request as secureRequest } from 'node:https';
import { pipeline } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import { createBrotliDecompress, createUnzip } from 'node:zlib';
import type { SourceRequest } from '../../module.js';
import type { Header } from '../rate-limit.js';
import { codeOf, SourceError } from '../source.js';

export interface ResponseHead {
  readonly status: number;
  readonly header: Header;
  /** The Set-Cookie headers, which cannot be separated once they are joined. */
  readonly cookies?: readonly string[] | undefined;
}

export interface OpenResponse extends ResponseHead {
  /** The decompressed body, which is still to be read. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** A connection from the pool has closed before any response, as when the server's idle timeout crosses the request. */
export class ReusedConnectionClosed extends SourceError {}

/** The size is that of Chromium. @limit Headers of an HTTP response | {bytes} | The request fails. */
const MAX_HEADERS = 256 * 1024;
const CLOSED = /^(ECONNRESET|EPIPE)$/;

/**
 * Sends one request without following redirects. Tests substitute a simulated API.
 * @param onUnsent Called before a failure if no connection was established, so that nothing has reached the server.
 */
export type Transport = (request: SourceRequest, signal: AbortSignal, onUnsent?: () => void) => Promise<OpenResponse>;

const UNREACHABLE = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH|ENETUNREACH)$/;
const UNTRUSTED = /SELF_SIGNED|UNABLE_TO_(VERIFY|GET_ISSUER)/;

const TRUNCATED =
  'the compressed body of the response is truncated; if the server always omits its end, set "accept-encoding" to "identity" in "headers"';

/** Describes a network error without its message, which can contain the URL or a header. */
export function networkError(error: unknown, what = 'no response'): SourceError {
  if (error instanceof SourceError) return error;
  const code = codeOf(error);
  if (code === 'HPE_HEADER_OVERFLOW') return new SourceError(`the headers of the response exceed ${MAX_HEADERS} bytes`);
  if (code === 'Z_BUF_ERROR') return new SourceError(TRUNCATED);
  if (/^(Z_|ERR__ERROR_)/.test(code)) return new SourceError('the body is not in the content encoding that it states');
  const advice = UNTRUSTED.test(code) ? '; set "tls.caFile" to trust this certificate' : '';
  // An open connection can lose its route too, after the request has been sent.
  const wasOpen = /^(read|write)$/.test(Object(error).syscall);
  return new SourceError(`${what} (${code})${advice}`, UNREACHABLE.test(code) && !wasOpen);
}

export function nodeTransport(optionsFor: (url: URL) => RequestOptions): Transport {
  return ({ method, url: address, headers, body }, signal, onUnsent) => {
    let isConnected = false;
    let isUnansweredReuse = () => false;
    const connected = () => {
      isConnected = true;
    };
    return new Promise<OpenResponse>((resolve, reject) => {
      const url = new URL(address);
      const send = url.protocol === 'https:' ? secureRequest : plainRequest;
      // A proxy agent does not notice an abort until it has connected.
      const abort = () => reject(signal.reason);
      signal.addEventListener('abort', abort);
      const options = { ...optionsFor(url), method, headers: withUtf8Id(headers), signal };
      const request = send(url, { ...options, maxHeaderSize: MAX_HEADERS }, (response) => {
        signal.removeEventListener('abort', abort);
        resolve({ ...headOf(response), chunks: decompressed(response, method) });
      });
      request.on('socket', (socket) => {
        const { bytesRead } = socket;
        isUnansweredReuse = () => request.reusedSocket && socket.bytesRead === bytesRead;
        const isSecure = url.protocol === 'https:';
        if (request.reusedSocket || (isSecure ? (socket as TLSSocket).authorized : !socket.connecting)) connected();
        else socket.once(isSecure ? 'secureConnect' : 'connect', connected);
      });
      // Node.js writes the headers in the encoding of a string body.
      request.on('error', reject).end(typeof body === 'string' ? Buffer.from(body) : body);
    }).catch((error) => {
      if (!isConnected) onUnsent?.();
      const isRace = CLOSED.test(codeOf(error)) && isUnansweredReuse();
      throw isRace ? new ReusedConnectionClosed(networkError(error).message) : error;
    });
  };
}

export function headOf({ statusCode = 0, headers }: IncomingMessage): ResponseHead {
  return { status: statusCode, header: (name) => headers[name]?.toString() ?? null, cookies: headers['set-cookie'] };
}

/** A response without content can still name the encoding that its content would have. */
function decompressed(response: IncomingMessage, method: string): AsyncIterable<Uint8Array> {
  const { statusCode, headers } = response;
  const coding = headers['content-encoding']?.toLowerCase() ?? '';
  const isEmpty = method === 'HEAD' || statusCode === 204 || statusCode === 304 || headers['content-length'] === '0';
  if (isEmpty || !/^((x-)?(gzip|deflate)|br)$/.test(coding)) return response;
  // The reader of the decoder gets the errors of both streams.
  return pipeline(response, coding === 'br' ? createBrotliDecompress() : createUnzip(), () => {});
}

/** The HTML standard sends an event ID in UTF-8, whereas Node.js writes one byte per character. */
function withUtf8Id(headers: SourceRequest['headers']): SourceRequest['headers'] {
  const id = headers['last-event-id'];
  return id === undefined ? headers : { ...headers, 'last-event-id': Buffer.from(id).toString('latin1') };
}

/** Returns the body, or undefined as soon as it exceeds the limit. */
export async function readBody(chunks: AsyncIterable<Uint8Array>, limit: number): Promise<Uint8Array | undefined> {
  const parts: Uint8Array[] = [];
  let length = 0;
  for await (const part of chunks) {
    length += part.length;
    if (length > limit) return undefined;
    parts.push(part);
  }
  return Buffer.concat(parts, length);
}
