// Runs the access settings of every configuration that the project shows, and tries admin requests as an outsider.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { parse } from 'jsonc-parser';
import { rights } from '../../../dispatcher/dist/options/tables/access.js';
import { namedToken } from '../dispatcher/access/secured-daemon.js';
import { adminTokenAt } from '../support/admin-token.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { SECRET, signWithSecret } from '../support/shared-secret.js';
import { filesUnder, read } from './repository.js';

interface Jwt {
  readonly roles?: readonly string[];
  readonly defaultRole?: string;
  readonly role?: string;
  readonly user?: string;
  readonly issuer?: string;
  readonly audience?: string | false;
}

interface Access {
  readonly roles?: Record<string, { readonly admin?: unknown; readonly adminQueues?: unknown }>;
  readonly anonymous?: string;
  readonly jwt?: Jwt;
}

/** A whole file, or an excerpt of its top level or of `access`. */
interface Sample extends Access {
  readonly tokens?: readonly unknown[];
  readonly access?: Access;
  readonly trustedProxies?: readonly string[];
}

const QUEUE = 4001;
const OPERATOR = 'the-token-of-the-operator';
const PURGE = { do: 'purge', code: QUEUE };

function* samples(): Generator<[place: string, text: string]> {
  for (const folder of ['config', 'deploy', 'examples', 'cli/init', 'cli/templates']) {
    for (const file of [...filesUnder(folder, '.json'), ...filesUnder(folder, '.jsonc')])
      if (!file.startsWith('config/schema/')) yield [file, read(file)];
  }
  yield ['deploy/kubernetes.yaml', /trunkline\.json: \|\n(.*?)^---/ms.exec(read('deploy/kubernetes.yaml'))![1]!];
  for (const page of ['README.md', ...filesUnder('docs', '.md')]) {
    const text = read(page);
    for (const { 2: code, index } of text.matchAll(/^( *)```(?:jsonc?|diff)\n(.*?)^\1```/gms)) {
      const lines = code!.replace(/^-.*\n/gm, '').replace(/^\+/gm, '');
      yield [
        `${page}:${text.slice(0, index).split('\n').length}`,
        /^(\s*\/\/.*\n)*\s*"/.test(lines) ? `{${lines}}` : lines,
      ];
    }
  }
}

/**
 * Returns the settings that decide who has admin rights. The test's secret replaces the keys of JWTs. An application
 * may call any of its users "admin", so there is always such a role with all rights.
 */
function settingsOf(sample: Sample) {
  const { tokens = [], trustedProxies } = sample;
  const isJwtOfSource = sample.jwt !== undefined && 'key' in sample.jwt;
  const isExcerpt = !isJwtOfSource && (sample.jwt ?? sample.anonymous ?? sample.roles) !== undefined;
  const shown = sample.access ?? (isExcerpt ? sample : undefined);
  if (shown === undefined) return { trustedProxies, tokens: tokens.length > 0 ? [OPERATOR] : [], access: undefined };
  const { anonymous, jwt } = shown;
  const roles: Record<string, object> = { admin: { admin: rights } };
  for (const name of [anonymous, jwt?.defaultRole, ...(jwt?.roles ?? [])]) if (name !== undefined) roles[name] ??= {};
  for (const [name, { admin, adminQueues }] of Object.entries(shown.roles ?? {}))
    roles[name] = { admin, adminQueues: adminQueues === undefined ? undefined : [QUEUE] };
  const { roles: listed, defaultRole, role, user, issuer, audience } = jwt ?? {};
  const claims = jwt && { roles: listed, defaultRole, role, user, issuer, audience, secret: SECRET };
  // Without `jwt.roles`, a role needs other credentials.
  const named = Object.keys(roles).map((name) => namedToken(`${name}-of-the-operator`, name));
  return { trustedProxies, tokens: [OPERATOR], access: { roles, tokens: named, anonymous, jwt: claims } };
}

/** Returns an end user's token, in which both `role` and the configured claim name a role. */
function tokenClaiming(name: string, { role = 'role', user = 'sub', issuer, audience }: Jwt): string {
  const nested = (path: string, value: unknown) =>
    path.split('.').reduceRight((inner, key) => ({ [key]: inner }), value);
  const standard = { sub: 'ada', iss: issuer, aud: audience || undefined, exp: Math.floor(Date.now() / 1000) + 60 };
  return signWithSecret(Object.assign({ ...standard, role: name }, nested(user, 'ada'), nested(role, [name])));
}

/**
 * Returns the admin requests that succeed with a token. They carry nothing that reveals a proxy, exactly like those that
 * a current nginx with only `proxy_pass` forwards.
 */
async function granted(url: string, token: string): Promise<string[]> {
  const send = async (authorization: string, path: string, method = 'GET', body?: object) => {
    const headers = { 'content-type': 'application/json', ...(authorization !== '' && { authorization }) };
    const response = await fetch(url + path, { method, headers, ...(body && { body: JSON.stringify(body) }) });
    const text = await response.text();
    assert.ok(response.ok || [401, 403].includes(response.status), `${path}: ${response.status} ${text}`);
    return response.ok;
  };
  const overWebSocket = async () => {
    try {
      await using client = await connect(`${url.replace('http', 'ws')}/trunkline`, { ...quiet, token });
      await client.request(0, { params: PURGE });
      return true;
    } catch (error) {
      assert.match((error as { code: string }).code, /^(FORBIDDEN|UNAUTHENTICATED|HANDSHAKE_REFUSED)$/);
      return false;
    }
  };
  const bearer = token && `Bearer ${token}`;
  const results = {
    view: await send(bearer, '/api/sessions'),
    audit: await send(bearer, '/api/audit'),
    metrics: await send(bearer, '/metrics'),
    purge: await send(bearer, '/api/do', 'POST', PURGE),
    kick: await send(bearer, '/api/do', 'POST', { do: 'kick', session: 1_000_000 }),
    reload: await send(bearer, '/api/do', 'POST', { do: 'reload', dryRun: true }),
    management: await send(`Basic ${btoa(`guest:${token || 'guest'}`)}`, '/api/queues/%2F/made', 'PUT', {}),
    webSocket: await overWebSocket(),
  };
  return Object.entries(results).flatMap(([request, isGranted]) => (isGranted ? [request] : []));
}

async function tryAsOutsider(t: TestContext, settings: ReturnType<typeof settingsOf>): Promise<void> {
  const listeners = { http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' } };
  const services = [{ code: QUEUE, kind: 'queue', storage: 'memory' }];
  const local = await InProcessDaemon.start(t, services, { ...listeners, ...settings });
  const url = local.daemon.httpAddress!;
  const { roles = {}, anonymous = '', jwt } = settings.access ?? {};
  const isOperator = (name: string) => Object.values(roles[name] ?? {}).some((value) => value !== undefined);

  // Without credentials, the dispatcher refuses everything that comes from a trusted proxy.
  const isClosed = settings.tokens.length === 0 && settings.trustedProxies?.includes('127.0.0.1');
  assert.equal((await granted(url, adminTokenAt(url) ?? OPERATOR)).length, isClosed ? 0 : 8, 'the operator');
  if (!isOperator(anonymous)) assert.deepEqual(await granted(url, ''), [], 'a client without credentials');
  for (const name of new Set([...Object.keys(roles), 'admin'])) {
    if (jwt?.roles?.includes(name) && isOperator(name)) continue;
    assert.deepEqual(await granted(url, tokenClaiming(name, (jwt ?? {}) as Jwt)), [], `a token that claims "${name}"`);
  }
  const hasEndUsers = jwt?.defaultRole !== undefined || jwt?.roles?.some((name) => !isOperator(name));
  if (hasEndUsers) assert.ok(local.dispatcher.authenticator.logins.jwt.accepted > 0, 'the tokens are valid');
}

test('no configuration gives admin rights to a visitor or an end user, except through a role that it names', async (t) => {
  const bySettings = new Map<string, string[]>();
  for (const [place, text] of samples()) {
    const settings = JSON.stringify(settingsOf(parse(text) ?? {}));
    bySettings.set(settings, [...(bySettings.get(settings) ?? []), place]);
  }
  const all = [...bySettings.keys()];
  assert.ok(all.filter((settings) => settings.includes('"jwt"')).length >= 8, 'the samples with JWTs are found');
  for (const [settings, found] of bySettings) {
    const others = found.length > 1 ? ` and ${found.length - 1} with the same access settings` : '';
    await t.test(found[0] + others, (each) => tryAsOutsider(each, JSON.parse(settings)));
  }
  t.diagnostic(`${[...bySettings.values()].flat().length} files and excerpts, with ${all.length} distinct settings`);
});
