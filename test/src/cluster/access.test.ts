// Access rules apply to requests and connections that one node forwards to another.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ConfigurationInput } from '@trunkline/dispatcher';
import { connect } from '@trunkline/publisher';
import amqplib from 'amqplib';
import { namedToken } from '../dispatcher/access/secured-daemon.js';
import { quiet } from '../support/in-process-daemon.js';
import { ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

test('virtual host permissions and role filters apply through another node', requires('nats-server'), async (t) => {
  const all = { subscribe: 'all', provide: 'all', publish: 'all', consume: 'all', groups: 'all', amqp: 'all' } as const;
  const roles: NonNullable<ConfigurationInput['access']>['roles'] = {
    root: { ...all, admin: ['view', 'queues'] },
    tenant: { admin: ['view', 'queues'], amqp: { own: 'all' } },
    eu: { admin: ['queues'], filter: 'tag == "eu"' },
  };
  const access = { roles, tokens: Object.keys(roles).map((name) => namedToken(name)), anonymous: 'root' };
  const listeners = { amqp: { address: '127.0.0.1:0' }, http: '127.0.0.1:0' };
  const more = { ...listeners, dataDirectory: 'data', access, services: [{ code: 2, kind: 'queue' as const }] };
  await using system = await ProcessCluster.start({ nodes: ['a', 'b'], cluster: { home: 'a' }, more });
  const url = system.node('b').logs('HTTP port open')[0]!.http;
  const send = (authorization: string, method: string, path: string, body?: object) =>
    fetch(`${url}/api/${path}`, {
      method,
      headers: { authorization, 'content-type': 'application/json' },
      ...(body && { body: JSON.stringify(body) }),
    });
  const act = (token: string, action: object) => send(`Bearer ${token}`, 'POST', 'do', action);

  assert.equal((await act('root', { do: 'declareVhost', name: 'other' })).status, 200);
  assert.equal((await act('tenant', { do: 'declareVhost', name: 'own' })).status, 200);
  assert.equal((await act('tenant', { do: 'deleteVhost', name: 'other' })).status, 403);
  assert.equal((await send(`Basic ${btoa('tenant:tenant')}`, 'DELETE', 'vhosts/other')).status, 401);
  assert.equal((await send('Bearer tenant', 'GET', 'definitions')).status, 403);
  assert.equal((await send('Bearer tenant', 'GET', 'definitions?vhost=own')).status, 200);

  const publisher = await connect(system.addresses('b')[0]!, quiet);
  t.after(() => publisher.close());
  for (const tag of ['us', 'eu']) await publisher.publish(2, 'text', { tag });
  const { items } = (await (await act('eu', { do: 'peek', code: 2 })).json()) as { items: { tag: string }[] };
  assert.deepEqual(
    items.map(({ tag }) => tag),
    ['eu'],
  );
});

test('a restriction by claims applies to plain HTTP at every node', requires('nats-server'), async () => {
  const roles = {
    root: { admin: ['view' as const], subscribe: 'all' as const },
    customer: { subscribe: 'all' as const, restrict: { 1: 'params.account == claims.sub' } },
  };
  const access = { roles, tokens: [namedToken('ada', 'customer')], anonymous: 'root' };
  await using system = await ProcessCluster.start({ nodes: ['a', 'b'], more: { http: '127.0.0.1:0', access } });
  for (const node of system.nodes.values()) {
    const url = `${node.logs('HTTP port open')[0]!.http}/services/1/value?params.account=`;
    const status = async (account: string) =>
      (await fetch(url + account, { headers: { authorization: 'Bearer ada' } })).status;
    assert.deepEqual([await status('ada'), await status('bob')], [200, 403]);
  }
});

test(
  'AMQP clients must satisfy the access rules of the node that they connect to',
  requires('nats-server'),
  async () => {
    const tokens = [namedToken('stays', 'user'), namedToken('goes', 'user')];
    const roles = { root: { admin: ['view' as const], subscribe: 'all' as const }, user: { amqp: 'all' as const } };
    const more = {
      amqp: { address: '127.0.0.1:0' },
      dataDirectory: 'data',
      access: { roles, tokens, anonymous: 'root' },
    };
    await using system = await ProcessCluster.start({ nodes: ['a', 'b'], cluster: { home: 'a' }, more });
    const open = async (node: string, name: string) => {
      const [url] = system.node(node).logs('AMQP port open')[0]!.amqp as string[];
      return (await amqplib.connect(url!.replace('//', `//${name}:${name}@`))).on('error', () => {});
    };
    const [stays, goes] = [await open('b', 'stays'), await open('b', 'goes')];
    const closed = new Promise((resolve) => goes.once('close', resolve));

    const entry = system.node('b');
    const user = { amqp: { '/': { configure: '^own', write: '.*', read: '.*' } } };
    const access = { roles: { ...roles, user }, tokens: tokens.slice(0, 1), anonymous: 'root' };
    entry.write({ ...entry.configuration, access });
    entry.dispatcher.signal('SIGHUP');
    assert.match(String(await closed), /access was revoked/);
    await entry.logged('reload: applied');
    await assert.rejects(open('b', 'goes'), /ACCESS.REFUSED/);
    const channel = (await stays.createChannel()).on('error', () => {});
    await channel.assertQueue('own');
    await assert.rejects(channel.assertQueue('other'), /ACCESS.REFUSED/);
    await (await open('a', 'goes')).close();
    await stays.close();
    await until(async () => (await system.view('a')).some(({ differs }) => differs), 'the difference is shown');
  },
);

test('adminQueues applies through another node', requires('nats-server'), async (t) => {
  const roles: NonNullable<ConfigurationInput['access']>['roles'] = {
    root: {
      subscribe: 'all',
      provide: 'all',
      publish: 'all',
      consume: 'all',
      groups: 'all',
      admin: ['view', 'queues'],
    },
    team: { admin: ['queues'], adminQueues: ['2-9'] },
  };
  const access = { roles, tokens: [namedToken('team')], anonymous: 'root' };
  const services = [3, 10].map((code) => ({ code, kind: 'queue' as const }));
  const more = { http: '127.0.0.1:0', dataDirectory: 'data', access, services };
  await using system = await ProcessCluster.start({ nodes: ['a', 'b'], cluster: { home: 'a' }, more });
  const url = `${system.node('b').logs('HTTP port open')[0]!.http}/api/do`;
  const headers = { authorization: 'Bearer team', 'content-type': 'application/json' };
  for (const [action, status] of [
    [{ do: 'purge', code: 3 }, 200],
    [{ do: 'purge', code: 10 }, 403],
    [{ do: 'declareQueue', code: 2, options: { deadLetter: 10 } }, 403],
    [{ do: 'declareQueue', code: 2, options: { deadLetter: 3 } }, 200],
  ] as const) {
    const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(action), signal: t.signal });
    assert.equal(response.status, status, await response.text());
  }
});
