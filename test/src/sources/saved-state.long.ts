import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import type { RequestListener } from 'node:http';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { startApi } from './harness.js';
import { type Authority, Rotation, startMockAuthority, stop } from './rotation-scenario.js';
import { PATIENCE } from './servers.js';

/** Starts oidc-provider with the grant that a person's authorization would have left. */
async function startOidcProvider(t: TestContext): Promise<Authority> {
  const library = new URL('../../tools/node_modules/oidc-provider/lib/index.js', import.meta.url);
  const { default: Provider } = await import(library.href);
  const login = await startApi(t, (request, response) => (provider.callback() as RequestListener)(request, response));
  const credentials = { client_id: 'trunkline', client_secret: 'a secret' };
  const flows = { grant_types: ['authorization_code', 'refresh_token'], redirect_uris: [`${login.url}/done`] };
  const provider = new Provider(login.url, {
    clients: [{ ...credentials, ...flows, token_endpoint_auth_method: 'client_secret_post' }],
    rotateRefreshToken: true,
    findAccount: (_: unknown, accountId: string) => ({ accountId, claims: () => ({ sub: accountId }) }),
    ttl: { AccessToken: 3600, RefreshToken: 3600, Grant: 3600 },
    features: { devInteractions: { enabled: false } },
  });
  const [accountId, scope] = ['ann', 'offline_access'];
  const grant = new provider.Grant({ accountId, clientId: credentials.client_id });
  grant.addOIDCScope(scope);
  const client = await provider.Client.find(credentials.client_id);
  const fields = { accountId, client, scope, grantId: await grant.save(), gty: 'authorization_code' };
  const issued: string[] = [await new provider.RefreshToken(fields).save()];
  const authority = {
    oauth: {
      url: `${login.url}/token`,
      form: { grant_type: 'refresh_token', refresh_token: issued[0]!, ...credentials },
    },
    issued,
    rejected: 0,
    accepts: async (token: string) => (await provider.AccessToken.find(token)) !== undefined,
  };
  provider.on('refresh_token.saved', ({ jti }: { jti: string }) => issued.push(jti));
  provider.on('grant.error', () => authority.rejected++);
  return authority;
}

test(
  'a grant of oidc-provider survives trials, restarts and takeovers',
  requires('oidc-provider', 'nats-server'),
  async (t) => {
    const authority = await startOidcProvider(t);
    await using nats = await NatsServer.start();
    await (await Rotation.start(t, authority)).takeOver(nats);
    t.diagnostic(`${new Set(authority.issued).size - 1} rotations, ${authority.rejected} rejected`);
    assert.ok(new Set(authority.issued).size >= 8);
  },
);

test('a refresh token survives kill -9 of the sources process, and a trial between two runs', async (t) => {
  const rotation = await Rotation.start(t, await startMockAuthority(t));
  const system = await rotation.prepare('a');
  await rotation.run(system);
  await rotation.works('a');
  process.kill(system.logs('sources process started')[0]!.pid as number, 'SIGKILL');
  await system.logged('sources process started', 2);
  await rotation.works('a');
  await stop(system);
  assert.equal((await rotation.try(system)).exit, 0);
  await rotation.run(system);
  await rotation.works('a');
});

test('external runners pass a refresh token on through their dispatcher', async (t) => {
  const rotation = await Rotation.start(t, await startMockAuthority(t));
  const system = await rotation.prepare('a', undefined, rotation.configuration('a', 'api', { providers: 'dynamic' }));
  const startRunner = async (name: string) => {
    const file = join(temporaryFolder(t), 'sources.json');
    writeFileSync(file, JSON.stringify(rotation.configuration(name, name)));
    const runner = trunkline(t, ['sources', '--config', file, '--dispatcher', system.address]);
    await runner.until(() => runner.err.includes('sources started'), `${name} has started`);
    return runner;
  };
  assert.match((await rotation.try(system)).text, /run the trial on the dispatcher's machine/);
  await rotation.run(system);
  const first = await startRunner('first');
  await rotation.works('first');
  const second = await startRunner('second');
  await Promise.all([system.dispatcher.kill(), first.kill('SIGKILL'), second.kill('SIGKILL')]);
  await rotation.run(system);
  const third = await startRunner('third');
  await rotation.works('third');
  await startRunner('fourth');
  await third.kill('SIGKILL');
  await rotation.works('fourth');
});

test('a node that stops during a token request hands the new token over', requires('nats-server'), async (t) => {
  const { promise: held, resolve: answer } = Promise.withResolvers<void>();
  const authority = await startMockAuthority(t, () => held);
  const rotation = await Rotation.start(t, authority);
  await using nats = await NatsServer.start();
  const [a, b] = [await rotation.prepare('a', nats), await rotation.prepare('b', nats)];
  const { sources, services } = rotation.configuration('a');
  a.write({ ...a.configuration, services, sources: { api: { ...sources.api, timeout: '5m' } } } as never);
  await rotation.run(a);
  await until(() => authority.issued.length === 2, 'the token is being rotated', PATIENCE);
  await rotation.run(b);
  await b.logged('sources process started');
  a.dispatcher.signal('SIGTERM');
  await a.logged('stopping');
  setTimeout(answer, 1000);
  await rotation.works('b');
});

test('any node can start first after a trial', requires('nats-server'), async (t) => {
  const rotation = await Rotation.start(t, await startMockAuthority(t));
  await using nats = await NatsServer.start();
  const [a, b] = [await rotation.prepare('a', nats), await rotation.prepare('b', nats)];
  assert.equal((await rotation.try(a)).exit, 0);
  await rotation.run(b);
  await rotation.works('b');
});
