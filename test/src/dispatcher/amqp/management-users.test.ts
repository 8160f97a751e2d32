import assert from 'node:assert/strict';
import { test } from 'node:test';
import { guestLogin } from '../../support/admin-token.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';

test('the management API returns one user and the permissions of a user or virtual host', async (context) => {
  const local = await InProcessDaemon.start(context, [], { amqp: { address: '127.0.0.1:0' }, http: '127.0.0.1:0' });
  const http = String(local.logged.find(({ msg }) => msg === 'HTTP port open')!.http);
  const get = async (path: string) => {
    const headers = { authorization: guestLogin(http) };
    const response = await fetch(new URL(`/api/${path}`, http), { headers });
    const body: unknown = await response.json();
    return response.ok ? body : response.status;
  };
  const permission = { user: 'guest', vhost: '/', configure: '.*', write: '.*', read: '.*' };
  const expected = {
    'users/guest': { name: 'guest', tags: ['administrator'] },
    'users/guest/permissions': [permission],
    'users/guest/topic-permissions': [],
    'users/without-permissions': [],
    'vhosts/%2F/permissions': [permission],
    'permissions/%2F/guest': permission,
    'users/other': 404,
    'users/other/permissions': 404,
    'vhosts/other/permissions': 404,
    'permissions/%2F/other': 404,
    'permissions/other/guest': 404,
  };
  for (const [path, answer] of Object.entries(expected)) assert.deepEqual(await get(path), answer, path);
});
