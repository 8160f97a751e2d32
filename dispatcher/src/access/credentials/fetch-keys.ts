import { withTlsReasons } from '@trunkline/proto/internal/connect';
import { createRemoteJWKSet, customFetch } from 'jose';
import type { KeyProviderDefinition } from '../access.js';
import { quoted } from '../authentication-error.js';
import { isRemoteWithoutTls, withoutQuery } from './key-urls.js';
import { type PublicKey, usableKeys } from './public-keys.js';

/** Maximum size of a discovery document or JWKS, in bytes. */
const MAX_DOCUMENT = 1024 * 1024;
/** Maximum number of signing keys. A token without a key ID is checked against all of them. */
const MAX_KEYS = 100;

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
    const headers = { accept: 'application/json, application/jwk-set+json' };
    const response = await fetch(url, { signal, headers, redirect: 'manual' });
    if (response.status === 200) return JSON.parse(await textOf(response));
    await response.body?.cancel();
    throw new Error(`HTTP status ${response.status}`);
  } catch (error) {
    throw new Error(`${withoutQuery(url)}: ${describe(error as Error)}`);
  }
}

async function textOf({ body }: Response): Promise<string> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of (body ?? []) as AsyncIterable<Uint8Array>) {
    bytes += chunk.length;
    if (bytes > MAX_DOCUMENT) throw new Error(`the response is larger than ${MAX_DOCUMENT} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

function describe(error: Error): string {
  if (error instanceof SyntaxError) return 'the response is not JSON';
  const cause = error.cause as NodeJS.ErrnoException | undefined;
  return withTlsReasons(cause?.message || cause?.code || error.message);
}
