// The URL and body of an HTTP request, and the addresses that its response leads to.
import { writeJson } from '@trunkline/proto/internal';
import { bodyFormatOf } from '../../kinds/body-format.js';
import type { HttpServiceDefinition, HttpSourceDefinition } from '../../kinds/http.js';
import type { SourceRequest } from '../../module.js';
import { inUtf8 } from '../document.js';
import type { Client } from '../network/client.js';
import type { ResponseHead } from '../network/transport.js';
import { scalarText } from '../pointer.js';
import type { Target } from '../poll/poll.js';
import { REDIRECTS } from '../rate-limit.js';
import { SourceError } from '../source.js';
import { type Fields, fillJson, fillPath } from '../templates.js';
import { firstCursor } from './paging.js';

const MAX_REDIRECTS = 3;

/** A URL without the source's own query, and the body of a POST. */
export interface Address {
  readonly url: string;
  readonly body?: string | undefined;
}

/**
 * Returns the address of a target's first page, or of the page at a cursor.
 * @throws TrunklineError PARAMS_INVALID
 */
export function addressOf(
  { url, headers }: HttpSourceDefinition,
  { service, params }: Target<HttpServiceDefinition>,
  fields: Fields = {},
): Address {
  const all = { $cursor: firstCursor(service), ...fields, separator: service.batch?.separator ?? ',' };
  const body = service.post === undefined ? undefined : fillJson(service.post, params, all);
  const address = new URL(url + fillPath(service.path, params, all)).href;
  if (body === undefined) return { url: address, body };
  const format = bodyFormatOf(headers);
  if (format === 'form') return { url: address, body: formOf(body as object, fields.$keys, service.batch?.separator) };
  return { url: address, body: format === 'text' ? String(body) : writeJson(body) };
}

function formOf(body: object, keys: unknown, separator: string | undefined): string {
  const form = new URLSearchParams();
  for (const [name, given] of Object.entries(body)) {
    const values = given === keys && separator !== undefined ? given.join(separator) : given;
    for (const value of [values].flat()) form.append(name, scalarText(value) ?? writeJson(value)!);
  }
  return form.toString();
}

export function requestFor({ url, body }: Address, headers: Readonly<Record<string, string>>): SourceRequest {
  const all = {
    accept: 'application/json',
    ...(body !== undefined && { 'content-type': 'application/json' }),
    ...headers,
  };
  return { method: body === undefined ? 'GET' : 'POST', url, headers: all, body };
}

/**
 * Resolves a redirect or a link to the next page.
 * @throws SourceError if it leaves the origin, which would give the source's credentials to another host.
 */
export function resolve(
  reference: string | null,
  from: string,
  what: string,
  explain = (problem: string) => problem,
): string {
  const target = reference === null ? null : URL.parse(reference, from);
  if (!target?.href.startsWith(`${new URL(from).origin}/`))
    throw new SourceError(explain(`the source ${what} another origin`));
  target.hash = '';
  return target.href;
}

/**
 * Returns the address that a response redirects to, or undefined if it is no redirect.
 * @throws SourceError
 */
export function redirectOf(
  { status, header }: ResponseHead,
  from: Address,
  count: number,
  client: Pick<Client, 'suspectSession'>,
): Address | undefined {
  if (!REDIRECTS.includes(status)) return undefined;
  // Browsers continue with a GET, which is another request. A second POST could repeat an effect.
  if (status === 301 && from.body !== undefined)
    throw new SourceError('the source answered a POST with 301; set "path" to the new address');
  const location = header('location');
  const url = resolve(location && inUtf8(location), from.url, 'redirected to', (problem) =>
    client.suspectSession(problem),
  );
  if (count >= MAX_REDIRECTS) throw new SourceError(`more than ${MAX_REDIRECTS} redirects`);
  return { url, body: status >= 307 ? from.body : undefined };
}
