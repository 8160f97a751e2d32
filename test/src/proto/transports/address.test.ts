import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Address, formatAddress, parseAddress, TrunklineError } from '@trunkline/proto/internal';
import { parseWebAddress } from '../../../../proto/dist/transports/address.js';
import fc from '../../support/fast-check.js';

const tcp = (host: string, port: number): Address => ({ scheme: 'tcp', host, port });

const web = (scheme: 'ws' | 'wss', host: string, port: number, path = '/trunkline'): Address => ({
  scheme,
  host,
  port,
  path,
});

const dialable: [string, Address][] = [
  ['tcp://127.0.0.1:7400', tcp('127.0.0.1', 7400)],
  ['tcp://[::1]:1', tcp('::1', 1)],
  ['tcp://[2001:db8::7]:65535', tcp('2001:db8::7', 65535)],
  ['tcp://[::ffff:10.0.0.1]:7400', tcp('::ffff:10.0.0.1', 7400)],
  ['tcp://[fe80::1%eth0]:7400', tcp('fe80::1%eth0', 7400)],
  ['tcp://localhost:7400', tcp('localhost', 7400)],
  ['tcp://plant_7.example.com:7400', tcp('plant_7.example.com', 7400)],
  ['ipc:///run/trunkline/main', { scheme: 'ipc', path: '/run/trunkline/main' }],
  ['ws://127.0.0.1:7401', web('ws', '127.0.0.1', 7401)],
  ['ws://[::1]:7401/', web('ws', '::1', 7401, '/')],
  ['wss://plant.example.com:7443/a/b-c', web('wss', 'plant.example.com', 7443, '/a/b-c')],
  ['ipc://relative', { scheme: 'ipc', path: 'relative' }],
  [`ipc:///${'p'.repeat(106)}`, { scheme: 'ipc', path: `/${'p'.repeat(106)}` }],
];

const listenable: [string, Address][] = [
  ...dialable,
  ['tcp://*:7400', tcp('*', 7400)],
  ['tcp://*:*', tcp('*', 0)],
  ['tcp://127.0.0.1:0', tcp('127.0.0.1', 0)],
  ['tcp://[::]:*', tcp('::', 0)],
  ['ws://*:*/x', web('ws', '*', 0, '/x')],
];

test('uses the default WebSocket port when connecting, but not when listening', () => {
  assert.deepEqual(parseAddress('ws://plant.example.com'), web('ws', 'plant.example.com', 80));
  assert.deepEqual(parseAddress('wss://[::1]/x'), web('wss', '::1', 443, '/x'));
  assert.throws(() => parseAddress('wss://plant.example.com', { listen: true }), /the port is missing/);
});

test('parses valid addresses', () => {
  for (const [text, address] of dialable) assert.deepEqual(parseAddress(text), address, text);
  for (const [text, address] of listenable) assert.deepEqual(parseAddress(text, { listen: true }), address, text);
});

const broken: [string, RegExp][] = [
  ['', /the scheme is missing/],
  ['127.0.0.1:7400', /the scheme is missing/],
  ['udp://127.0.0.1:7400', /scheme "udp" is unknown/],
  ['TCP://127.0.0.1:7400', /scheme "TCP" is unknown/],
  ['tcp://', /the port is missing/],
  ['tcp://127.0.0.1', /the port is missing/],
  ['tcp://:7400', /the host is missing/],
  ['tcp://127.0.0.1:', /port ""/],
  ['tcp://127.0.0.1:70000', /port "70000" is not a number from 1 to 65535/],
  ['tcp://127.0.0.1:65536', /port "65536"/],
  ['tcp://127.0.0.1:-1', /port "-1"/],
  ['tcp://127.0.0.1:07400', /port "07400"/],
  ['tcp://127.0.0.1:0x10', /port "0x10"/],
  ['tcp://127.0.0.1:74 00', /port "74 00"/],
  ['tcp://127.0.0.1:7400/path', /port "7400\/path"/],
  ['tcp://256.0.0.1:7400', /not an IPv4/],
  ['tcp://1.2.3:7400', /not an IPv4/],
  ['tcp://010.0.0.1:7400', /not an IPv4/],
  ['tcp://::1:7400', /in brackets/],
  ['tcp://[::1:7400', /in brackets/],
  ['tcp://[:::1]:7400', /not an IPv6/],
  ['tcp://[1:2:3:4:5:6:7]:7400', /not an IPv6/],
  ['tcp://[1:2:3:4:5:6:7:8:9]:7400', /not an IPv6/],
  ['tcp://[1::2::3]:7400', /not an IPv6/],
  ['tcp://[12345::]:7400', /not an IPv6/],
  ['tcp://[127.0.0.1]:7400', /not an IPv6/],
  ['tcp://[]:7400', /not an IPv6/],
  ['tcp://-bad.example:7400', /not a host name/],
  ['tcp://a..b:7400', /not a host name/],
  ['tcp://user@host:7400', /not a host name/],
  [`tcp://${'a'.repeat(64)}:7400`, /not a host name/],
  ['ws://', /the (host|port) is missing/],
  ['ws://127.0.0.1:70000/trunkline', /port "70000"/],
  ['ws://user:password@127.0.0.1:7401/trunkline', /port|host/],
  ['ws://127.0.0.1:7401/trunkline?token=x', /not a valid URL path/],
  ['ws://127.0.0.1:7401/a b', /not a valid URL path/],
  ['http://127.0.0.1:7401', /scheme "http" is unknown/],
  ['tcp://user:password@host:7400', /"tcp:\/\/\*{3}@host:7400" is invalid: a user or password .* option token/],
  ['wss://user:password@host', /a user or password/],
  ['amqp://user:password@host', /scheme "amqp" is unknown/],
  ['amqp+ssl://user:password@host', /scheme "amqp\+ssl" is unknown/],
  ['user:password@tcp://host:7400', /scheme "\*{3}" is unknown/],
  ['ipc://', /the path is missing/],
  ['ipc://*', /wildcard/],
  ['ipc://@name', /abstract/],
  ['ipc:///tmp/', /directory/],
  ['ipc:///tmp/a\0b', /NUL/],
  [`ipc:///${'p'.repeat(107)}`, /108 bytes long, but the maximum is 107/],
  [`ipc:///${'é'.repeat(54)}`, /109 bytes long, but the maximum is 107/],
];

test('rejects invalid addresses with the reason', () => {
  for (const [text, reason] of broken) {
    for (const listen of [false, true]) {
      assert.throws(
        () => parseAddress(text, { listen }),
        (error: unknown) =>
          error instanceof TrunklineError && error.code === 'ADDRESS_INVALID' && reason.test(error.message),
        text,
      );
    }
  }
});

test('a browser parses WebSocket addresses alike, and refuses all others', () => {
  for (const text of ['ws://localhost', 'wss://[::1]:8443/live'])
    assert.deepEqual(parseWebAddress(text), parseAddress(text));
  for (const text of ['tcp://127.0.0.1:7400', 'https://localhost', 'nowhere'])
    assert.throws(() => parseWebAddress(text), { code: 'ADDRESS_INVALID', message: /only to ws:\/\/ and wss:/ }, text);
  assert.throws(() => parseWebAddress('ws://[1::2::3]'), /not an IPv6 address/);
});

test('rejects wildcard hosts and ports when connecting', () => {
  for (const text of ['tcp://*:7400', 'tcp://127.0.0.1:0', 'tcp://127.0.0.1:*']) {
    assert.throws(() => parseAddress(text), { code: 'ADDRESS_INVALID', message: /for listening only/ }, text);
  }
});

test('any input either round-trips through formatAddress or throws ADDRESS_INVALID', async () => {
  const pieces = fc.constantFrom(
    'tcp://',
    'ipc://',
    'ws://',
    '[',
    ']',
    ':',
    '::',
    '*',
    '0',
    '1',
    '.',
    'a',
    'f',
    '%',
    '/',
    '7400',
  );
  const texts = fc.oneof(
    fc.array(pieces, { maxLength: 10 }).map((parts) => parts.join('')),
    fc.string(),
  );
  await fc.assert(
    fc.property(texts, (text) => {
      try {
        const address = parseAddress(text, { listen: true });
        assert.deepEqual(parseAddress(formatAddress(address), { listen: true }), address);
      } catch (error) {
        assert.ok(error instanceof TrunklineError && error.code === 'ADDRESS_INVALID', String(error));
      }
    }),
  );
});
