// A node with authentication checks that NATS refuses anonymous clients.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from '@nats-io/transport-node';
import { OpenServerCheck } from '../../../dispatcher/dist/cluster/nats/open-server-check.js';
import { repository } from '../support/command.js';
import { NATS_AUTHORIZATION, NATS_RELEASES, NatsServer, withLogin } from '../support/nats-server.js';
import { LIMIT } from '../support/process-cluster.js';
import { ProcessSystem } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { Hosts } from './hosts.js';

const SERVERS = [
  ['', false],
  [NATS_AUTHORIZATION, true],
  ['authorization { token: secret }', true],
  ['authorization { users: [{ user: a, password: b }] }\nno_auth_user: a', false],
  ['accounts { $SYS { users: [{ user: a, password: b }] } }', false],
] as const;

for (const { name, requirement, host } of NATS_RELEASES) {
  test(`${name}: a server passes only if it refuses a client without credentials`, requires(requirement), async () => {
    for (const [settings, passes] of SERVERS) {
      await using server = await NatsServer.start(settings, undefined, host);
      const servers = [withLogin(server.url)];
      const check = new OpenServerCheck({ servers }, servers);
      assert.deepEqual([await check.run(LIMIT), check.obstacle === ''], [passes, passes], settings);
    }
  });

  test(`${name}: a server passes with TLS only if it verifies certificates`, requires(requirement), async () => {
    const [certFile, keyFile] = ['pem', 'key'].map((type) => join(repository, `test/fixtures/tls/address.${type}`));
    for (const verify of [false, true]) {
      const files = `cert_file: "${certFile}", key_file: "${keyFile}", ca_file: "${certFile}"`;
      await using server = await NatsServer.start(`tls { ${files}, verify: ${verify}, timeout: 30 }`, undefined, host);
      const client = await connect({
        servers: server.url,
        tls: { caFile: certFile!, certFile: certFile!, keyFile: keyFile! },
      });
      const check = new OpenServerCheck({ servers: [server.url], tls: { caFile: certFile } }, [server.url]);
      const remote = { info: client.info, getServer: () => 'nats1:4222' };
      await client.close();
      assert.equal(await check.allows(remote as never, LIMIT), verify);
    }
  });
}

test(
  'a node does not use an open server, whichever starts first',
  requires('network-namespaces', 'nats-server'),
  async () => {
    using hosts = new Hosts(['node', 'nats']);
    const host = { ip: hosts.ip('nats'), program: hosts.program('nats', 'nats-server') };
    const file = {
      listen: [`ipc://${join(hosts.folder, 'node.socket')}`],
      access: { roles: { viewer: { admin: ['view' as const] } }, anonymous: 'viewer' },
      cluster: { name: 'test', node: 'a', nats: [withLogin(`nats://${host.ip}:4222`)] },
      services: [],
    };
    const options = { execPath: hosts.program('node', process.execPath) };
    await using node = await ProcessSystem.start(file, { running: false });
    await using other = await ProcessSystem.start({ ...file, listen: [`${file.listen[0]}2`] }, { running: false });
    const state = async () => (await node.list<{ state: string }>('nodes'))[0]!.state;
    await node.startDispatcher(options);
    {
      await using _open = await NatsServer.start('', 4222, host);
      await node.logged('not joining the cluster');
      assert.equal(await state(), 'joining');
      const late = other.spawnDispatcher(options);
      assert.equal((await late.ended()).code, 1);
      assert.match(late.stderr, /admits clients without credentials/);
    }
    await using _protected = await NatsServer.start(NATS_AUTHORIZATION, 4222, host);
    await until(async () => (await state()) === 'up', 'the node joins', LIMIT);
  },
);
