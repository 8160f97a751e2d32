import { once } from 'node:events';
import http, { type IncomingMessage } from 'node:http';
import https from 'node:https';
import { withTlsReasons } from '@trunkline/proto/internal/connect';
import { createRemoteJWKSet, customFetch } from 'jose';
import { isHttpProxy, proxyFromEnvironment } from '../../forward-proxy.js';
import type { KeyProviderDefinition } from '../access.js';
import { quoted } from '../authentication-error.js';
import { isRemoteWithoutTls, withoutQuery } from './key-urls.js';
import { type PublicKey, usableKeys } from './public-keys.js';

/** @limit Fetched signing keys | {bytes} and {count MAX_KEYS} keys | The cached keys stay in use. */
const MAX_DOCUMENT = 1024 * 1024;
/** Maximum number of signing keys. A token without a key ID is checked against all of them. */
const MAX_KEYS = 100;
/** Closes a socket that waits for a proxy's tunnel, which aborting its request does not reach, in milliseconds. */
const SOCKET_TIMEOUT = 5000;

/**
 * Downloads the signing keys of an identity provider, after OpenID Connect discovery if no JWKS URL is configured.
 * @throws Error with a message for the log.
 */
export async function fetchKeys(provider: KeyProviderDefinition, signal: AbortSignal): Promise<PublicKey[]> {
  const keySet = createRemoteJWKSet(provider.discovery ? await discover(provider, signal) : new URL(provider.url), {
    [customFetch]: async (address: string) => Response.json(await download(new URL(address), signal)),
  });
  await keySet.reload();
  const keys = usableKeys(keySet.jwks()?.keys ?? []);
  // A provider always has a key, so an empty set is a fault, and must not end every session.
  if (keys.length === 0) throw new Error('the key set has no usable signing key');
  if (keys.length > MAX_KEYS) throw new Error(`the key set has more than ${MAX_KEYS} signing keys`);
  return keys;
}

async function discover({ url: issuer, privateNetwork }: KeyProviderDefinition, signal: AbortSignal): Promise<URL> {
  const url = new URL(`${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`);
  const document = ((await download(url, signal)) ?? {}) as { issuer?: unknown; jwks_uri?: unknown };
  if (document.issuer !== issuer) {
    throw new Error(
      `the provider's issuer is ${quoted(document.issuer)}, but "access.jwt.issuer" is ${quoted(issuer)}`,
    );
  }
  const { jwks_uri: given } = document;
  const found = typeof given === 'string' && URL.canParse(given) ? new URL(given) : undefined;
  if (found?.protocol === 'https:') return found;
  if (found?.protocol === url.protocol && (privateNetwork || !isRemoteWithoutTls(found))) return found;
  throw new Error(`the "jwks_uri" in the discovery document is ${quoted(given)}, which is not an https URL`);
}

/** Downloads a JSON document. Redirects are not followed, because they could lead to an unencrypted address. */
async function download(url: URL, signal: AbortSignal): Promise<unknown> {
  try {
    const response = await get(url, signal);
    if (response.statusCode === 200) return JSON.parse(await textOf(response));
    response.destroy();
    throw new Error(`HTTP status ${response.statusCode}`);
  } catch (error) {
    throw new Error(`${withoutQuery(url)}: ${describe(signal.aborted ? signal.reason : error)}`);
  }
}

/** Uses the same proxy as a source would. The global `fetch` can only have one for the whole process. */
async function get(url: URL, signal: AbortSignal): Promise<IncomingMessage> {
  const proxy = proxyFromEnvironment(url, process.env);
  if (proxy !== undefined && !isHttpProxy(proxy))
    throw new Error('the proxy in the environment is not an HTTP proxy; add this host to NO_PROXY');
  const client = url.protocol === 'https:' ? https : http;
  const agent = new client.Agent({ proxyEnv: { HTTP_PROXY: proxy, HTTPS_PROXY: proxy }, timeout: SOCKET_TIMEOUT });
  const headers = { accept: 'application/json, application/jwk-set+json', 'user-agent': 'trunkline' };
  // An error after the response has begun also fails the reading of the body.
  const request = client.get(url, { agent, headers, signal }).on('error', () => {});
  const [response] = await once(request, 'response', { signal });
  return response;
}

async function textOf(body: IncomingMessage): Promise<string> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body as AsyncIterable<Uint8Array>) {
    bytes += chunk.length;
    if (bytes > MAX_DOCUMENT) throw new Error(`the response is larger than ${MAX_DOCUMENT} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

function describe(error: NodeJS.ErrnoException): string {
  if (error instanceof SyntaxError) return 'the response is not JSON';
  // The error of a tunnel quotes the URL of the proxy, which can contain a password.
  return withTlsReasons((error.message || String(error.code)).replaceAll(/\/\/\S*@/g, '//'));
}
