import { createSecureContext } from 'node:tls';
import { writeJson } from '@trunkline/proto/internal';
import { asDictionary, type Dictionary } from '../../../options/json.js';
import type { EndpointDefinition } from '../../kinds/endpoint.js';
import { postsJson } from '../../kinds/oauth.js';
import { parseDocument } from '../document.js';
import { type SourceContext, withTimeout } from '../source.js';
import { Agents } from './agent.js';
import { networkError, nodeTransport, type ResponseHead, readBody } from './transport.js';

/** Minimum timeout of a request with a refresh token, in ms. The answer may hold the only valid successor. */
const ROTATION_TIMEOUT = 60_000;
/** @limit Answer of a token endpoint | {bytes} | The token request fails. */
const MAX_ANSWER = 1024 * 1024;

export interface TokenAnswer extends ResponseHead {
  readonly fields: Dictionary;
  /** The JSON body, which need not be an object. */
  readonly value: unknown;
}

/**
 * Sends a token request on a connection of its own, which outlives the source.
 * @throws SourceError
 */
export async function requestToken(
  source: EndpointDefinition,
  form: Readonly<Record<string, string>>,
  { timers, io }: SourceContext,
): Promise<TokenAnswer> {
  const { url, headers, json } = source.oauth!;
  const request = {
    method: 'POST',
    url,
    headers: {
      'user-agent': source.headers['user-agent'] ?? 'trunkline',
      accept: 'application/json',
      'content-type': 'application/x-www-form-urlencoded',
      ...headers,
    },
    body: postsJson(headers) ? writeJson({ ...json, ...form }) : new URLSearchParams(form).toString(),
  };
  const ms = Math.max(source.timeout, 'refresh_token' in form ? ROTATION_TIMEOUT : 0);
  const agents = new Agents(source);
  const transport = io?.transport ?? nodeTransport((to) => ({ ...agents.optionsFor(to), ...trustFor(source, to) }));
  try {
    return await withTimeout({ timers, ms, what: 'no response' }, async (signal) => {
      const { status, header, chunks, cookies } = await transport(request, signal);
      const body = await readBody(chunks, MAX_ANSWER);
      const value = body && parseDocument(body)?.value;
      return { status, header, cookies, value, fields: asDictionary(value) };
    });
  } catch (error) {
    throw networkError(error);
  } finally {
    agents.close();
  }
}

/** A private API can have a public token endpoint, so another host may also have a certificate of the usual authorities. */
function trustFor({ url, tls: { ca, ...identity } = {} }: EndpointDefinition, { host }: URL) {
  if (ca === undefined || new URL(url).host === host) return undefined;
  // The option `ca` would replace the usual authorities, which Node.js cannot list if they are those of OpenSSL.
  const secureContext = createSecureContext(identity);
  secureContext.context.addCACert(ca);
  return { secureContext };
}
