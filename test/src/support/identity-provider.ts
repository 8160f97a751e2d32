import { generateKeyPairSync, type KeyObject, sign, type webcrypto } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';

export const ISSUER = 'https://id.example.com';

/** An Ed25519 key pair that signs JWTs. */
export class SigningKey {
  readonly jwk: webcrypto.JsonWebKey & { kid: string };
  private readonly privateKey: KeyObject;

  constructor(readonly kid: string) {
    const { publicKey, privateKey } = generateKeyPairSync('ed25519');
    this.jwk = { ...publicKey.export({ format: 'jwk' }), kid };
    this.privateKey = privateKey;
  }

  /** Returns a token for `ada` with the role `viewer`. `claims` adds claims or, with undefined, removes them. */
  sign(claims: object = {}): string {
    const defaults = { iss: ISSUER, sub: 'ada', role: 'viewer', aud: 'trunkline', exp: Date.now() / 1000 + 600 };
    const text = [
      { alg: 'EdDSA', kid: this.kid },
      { ...defaults, ...claims },
    ]
      .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
      .join('.');
    return `${text}.${sign(null, Buffer.from(text), this.privateKey).toString('base64url')}`;
  }
}

/** Starts an HTTP server on loopback. The server is stopped by `stop` or at the end of the test. */
export async function serve(t: TestContext, listener: RequestListener): Promise<{ url: string; stop(): void }> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const stop = () => server.close().closeAllConnections();
  t.after(stop);
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, stop };
}

/** A minimal identity provider with a discovery document and a JWKS at `/keys`. */
export class KeyServer {
  url = '';
  keys: object[] = [];
  /** Number of requests for the JWKS. */
  fetches = 0;
  /** Replaces the normal responses while it is set. */
  fault: RequestListener | undefined = undefined;

  /** The `access.jwt` settings that trust this server's keys. They name no role. */
  get settings(): object {
    return { jwksUrl: `${this.url}/keys`, issuer: ISSUER, audience: 'trunkline' };
  }

  static async start(t: TestContext, ...keys: SigningKey[]): Promise<KeyServer> {
    const made = new KeyServer();
    made.keys = keys.map(({ jwk }) => jwk);
    const { url } = await serve(t, (request, response) => {
      const isKeys = request.url === '/keys';
      if (isKeys) made.fetches++;
      if (made.fault !== undefined) made.fault(request, response);
      else
        response.end(JSON.stringify(isKeys ? { keys: made.keys } : { issuer: made.url, jwks_uri: `${made.url}/keys` }));
    });
    made.url = url;
    return made;
  }
}
