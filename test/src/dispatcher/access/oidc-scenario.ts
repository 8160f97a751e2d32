import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import type { RequestListener } from 'node:http';
import type { TestContext } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { decodeJwt, decodeProtectedHeader } from 'jose';
import { serve } from '../../support/identity-provider.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';

const library = new URL('../../../tools/node_modules/oidc-provider/lib/index.js', import.meta.url);
const AUDIENCE = 'https://trunkline.example';
const CLIENTS = ['viewer', 'feed'];

type OidcLibrary = { default: new (issuer: string, settings: object) => { callback(): RequestListener } };

function privateJwk(kid: string): object {
  return { ...generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' }), kid };
}

/** Runs the `oidc-provider` package. It issues JWT access tokens with roles in the nested form that Keycloak uses. */
async function startProvider(t: TestContext, lifetime: number) {
  const { default: Provider } = (await import(library.href)) as OidcLibrary;
  let listener: RequestListener;
  const { url, stop } = await serve(t, (request, response) => listener(request, response));
  const grant = { grant_types: ['client_credentials'], response_types: [], redirect_uris: [] };
  const settings = {
    clients: CLIENTS.map((name) => ({ client_id: name, client_secret: `${name}-secret`, ...grant })),
    ttl: { ClientCredentials: (_: unknown, { scope }: { scope?: string }) => (scope === 'long' ? 600 : lifetime) },
    extraTokenClaims: (_: unknown, { clientId }: { clientId: string }) => ({
      realm_access: { roles: ['other', clientId] },
    }),
    features: {
      devInteractions: { enabled: false },
      clientCredentials: { enabled: true },
      resourceIndicators: { getResourceServerInfo: () => ({ scope: 'long', accessTokenFormat: 'jwt' }) },
    },
  };
  return {
    url,
    stop,
    /** Publishes the keys. The first key signs new tokens. */
    useKeys(...keys: object[]): void {
      listener = new Provider(url, { ...settings, jwks: { keys } }).callback();
    },
    async logIn(client: string, more: Record<string, string> = {}): Promise<string> {
      const headers = { authorization: `Basic ${btoa(`${client}:${client}-secret`)}` };
      const body = new URLSearchParams({ grant_type: 'client_credentials', resource: AUDIENCE, ...more });
      const response = await fetch(`${url}/token`, { method: 'POST', headers, body });
      assert.equal(response.status, 200);
      return ((await response.json()) as { access_token: string }).access_token;
    },
  };
}

/**
 * Streams 100 messages per second to a subscriber whose tokens expire after `lifetime` seconds, while the identity
 * provider rotates its keys, withdraws a key and finally stops.
 */
export async function runOidcScenario(t: TestContext, lifetime: number): Promise<void> {
  const oidc = await startProvider(t, lifetime);
  const [oldKey, newKey] = [privateJwk('old'), privateJwk('new')];
  oidc.useKeys(oldKey);
  const jwt = {
    issuer: oidc.url,
    audience: AUDIENCE,
    role: 'realm_access.roles',
    roles: ['viewer', 'feed'],
    jwksRefresh: '250ms',
    clockTolerance: '1s',
  };
  const access = { roles: { viewer: { subscribe: [1] }, feed: { provide: [1] } }, jwt };
  const local = await InProcessDaemon.start(t, [{ code: 1 }], { http: '127.0.0.1:0', access });
  const long = { scope: 'long' };
  const oldToken = await oidc.logIn('viewer', long);
  const bystander = await connect(local.address, { ...quiet, token: oldToken });
  t.after(() => bystander.close());

  let scope = {};
  const provider = await connectProvider(local.address, { ...quiet, token: () => oidc.logIn('feed', scope) });
  t.after(() => provider.close());
  let sent = 0;
  let requests = 0;
  provider.provide(1, (subscription) => {
    requests++;
    const timer = setInterval(() => subscription.respond({ number: sent++ }), 10);
    return () => clearInterval(timer);
  });
  const tokens: string[] = [];
  const token = async () => tokens[tokens.push(await oidc.logIn('viewer', scope)) - 1]!;
  const subscriber = await connect(local.dispatcher.httpAddress!.replace('http', 'ws'), { ...quiet, token });
  t.after(() => subscriber.close());
  const states: string[] = [];
  subscriber.on('state', (state) => states.push(state));
  const received: number[] = [];
  subscriber.subscribe(1, {}, (message) => void received.push((message.json() as { number: number }).number));
  const wait = (condition: () => boolean, what: string) => until(condition, what, (lifetime + 10) * 1000);
  const expiry = () => {
    const end = (decodeJwt(tokens.at(-1)!).exp! + 1) * 1000;
    return wait(() => Date.now() > end, "the subscriber's current token expires");
  };

  await expiry();
  oidc.useKeys(newKey, oldKey);
  await expiry();
  const proofs = () => [...local.dispatcher.peers.values()].map(({ principal }) => principal.proof);
  const renewed = () => proofs().filter((proof) => proof !== oldToken);
  await wait(() => renewed().every((proof) => decodeProtectedHeader(proof).kid === 'new'), 'the new key is in use');
  assert.equal(bystander.state, 'connected');

  oidc.useKeys(newKey);
  await wait(() => bystander.state === 'closed', 'the session with the withdrawn key ends');
  await assert.rejects(connect(local.address, { ...quiet, token: oldToken }), { code: 'UNAUTHENTICATED' });
  const third = expiry();
  scope = long;
  await third;

  const newToken = await oidc.logIn('viewer', long);
  await wait(() => renewed().every((proof) => decodeJwt(proof).scope === 'long'), 'the clients have long-lived tokens');
  oidc.stop();
  await wait(() => local.logged.some(({ msg }) => /cached keys stay in use/.test(String(msg))), 'a refresh fails');
  await (await connect(local.address, { ...quiet, token: newToken })).close();

  const total = sent + 10;
  await wait(() => received.length >= total, 'the stream continues');
  assert.deepEqual(received, [...received.keys()]);
  assert.deepEqual({ requests, states }, { requests: 1, states: [] });
  t.diagnostic(`${received.length} messages and ${tokens.length} tokens`);
}
