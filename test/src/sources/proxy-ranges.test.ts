import assert from 'node:assert/strict';
import { test } from 'node:test';
import { proxyFromEnvironment } from '../../../dispatcher/dist/forward-proxy.js';

test('NO_PROXY exempts the addresses in a range, and ignores an invalid range', () => {
  const environment = { HTTP_PROXY: 'proxy:1', NO_PROXY: '10.0.0.0/8, fd00::/8,192.168.1.0/33,name/8,172.16.0.0/12' };
  const hosts = [
    '10.9.8.7:81',
    '11.0.0.1',
    '[fd12::1]',
    '[fe80::1]',
    '192.168.1.1',
    'name',
    '172.31.0.1',
    '172.32.0.1',
  ];
  const direct = hosts.filter((host) => proxyFromEnvironment(new URL(`http://${host}`), environment) === undefined);
  assert.deepEqual(direct, ['10.9.8.7:81', '[fd12::1]', '172.31.0.1']);
});
