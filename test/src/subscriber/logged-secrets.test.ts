import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { Daemon } from '@trunkline/dispatcher';
import { silentLog as log } from '@trunkline/proto/internal';
import { curveKeyPair, openTransport } from '@trunkline/proto/internal/node';
import { bind, connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { pino } from 'pino';
import { SECRET, signWithSecret } from '../support/shared-secret.js';
import { until } from '../support/wait.js';

const TOKEN = 'top-secret-0123456789abcdef0123456789';

/** Fails if a secret is in the output of `inspect` or pino, or in a property at any depth, as text or as bytes. */
function assertHidden(objects: object, secrets: readonly string[]): void {
  const check = (data: string | Buffer, path: string) => assert.ok(!secrets.some((each) => data.includes(each)), path);
  check(inspect(objects, { depth: 5, showHidden: true }), 'inspect');
  pino({}, { write: (line) => check(line, 'pino') }).info(objects);
  // Printing at any depth takes exponential time, so visit each object once instead.
  for (const target of ['text', 'bytes']) {
    const paths = new Map<unknown, string>([[objects, target]]);
    for (const [value, path] of paths) {
      if (typeof value === 'string') check(value, path);
      else if (ArrayBuffer.isView(value)) {
        if (target === 'bytes') check(Buffer.from(value.buffer, value.byteOffset, value.byteLength), path);
      } else if (value instanceof Object && !(target === 'bytes' && 'toJSON' in value && inspect.custom in value)) {
        if (value instanceof Map || value instanceof Set) paths.set([...value], path);
        for (const key of Reflect.ownKeys(value)) {
          const field = Object.getOwnPropertyDescriptor(value, key)!.value;
          if (!paths.has(field)) paths.set(field, `${path}.${String(key)}`);
        }
      }
    }
  }
}

for (const scheme of ['tcp', 'ws']) {
  test(`no object shows a fixed or renewed token over ${scheme}`, async () => {
    const services = [
      { code: 1 },
      { code: 2, keep: 'lastPerKey' as const },
      { code: 3, kind: 'queue' as const, storage: 'memory' as const },
    ];
    const roles = { user: { subscribe: 'all', provide: 'all', consume: 'all' } } as const;
    const access = { roles, jwt: { secret: SECRET, defaultRole: 'user', clockTolerance: '0s' } };
    await using daemon = await Daemon.start({
      configuration: { listen: [`${scheme}://127.0.0.1:*`], services, access },
    });
    const tokens = [signWithSecret({ sub: 'client' })];
    const token = () => {
      tokens.push(signWithSecret({ sub: 'provider', ...(tokens.length === 1 && { exp: Date.now() / 1000 + 4 }) }));
      return tokens.at(-1)!;
    };
    await using provider = await connectProvider(daemon.address, { token, log });
    await using client = await connect(daemon.address, { token: tokens[0], log });
    const requests: object[] = [];
    provider.provide(1, (request) => requests.push(request));
    provider.provideTable(2, (table) => requests.push(table));
    await until(() => tokens.length > 2, 'the token is renewed');
    const opened = [client.subscribe(2), client.table(2), client.consume(3, { group: null })];
    const message = await client.request(1);
    const error = await connect(daemon.address, { token: TOKEN, log }).catch((cause) => cause);
    assertHidden({ provider, client, requests, opened, message, error }, [...tokens, TOKEN]);
    assert.equal(Reflect.get(client.connection, 'options').token, tokens[0]);
  });
}

test('no object shows the token of bind or a CURVE key', async () => {
  const [server, own] = [curveKeyPair(), curveKeyPair()];
  for (const curve of [undefined, server]) {
    await using provider = await bind('tcp://127.0.0.1:*', { token: TOKEN, curve, log });
    await using client = await connect(provider.address!, {
      token: TOKEN,
      curve: curve && { ...own, serverKey: curve.publicKey },
      log,
    });
    assertHidden({ provider, client }, [TOKEN, server.secretKey, own.secretKey]);
  }
});

test('no transport or listener shows its TLS key', async (t) => {
  const read = (name: string) => readFileSync(new URL(`../../fixtures/tls/${name}`, import.meta.url), 'utf8');
  const address = 'wss://127.0.0.1:*';
  const transport = openTransport({
    web: { [address]: { tls: { certificate: read('one.pem'), key: read('one.key') } } },
  });
  t.after(() => transport.close());
  const listener = await transport.listen(address, { onBatch() {}, onUp() {}, onDown() {}, onStepEnd() {} });
  assertHidden({ transport, listener }, ['PRIVATE KEY']);
});

test('the error for an address has no credentials', async () => {
  const curve = { serverKey: curveKeyPair().publicKey };
  const users = [`ws://user:${TOKEN}`, `tcp://${TOKEN}`, `amqp://a:${TOKEN}`, `ws://a:${TOKEN}/b`, `ws://a:${TOKEN}?`];
  const queries = [`/?token=${TOKEN}`, `?user=a@b&token=${TOKEN}`, `/#${TOKEN}`];
  for (const address of [
    ...users.map((user) => `${user}@127.0.0.1:0`),
    ...queries.map((query) => `ws://127.0.0.1:0${query}`),
  ]) {
    for (const options of [{}, { curve }]) {
      const error = await connect(address, options).catch((cause) => cause);
      assert.match(error.code, /_INVALID/);
      assertHidden({ error }, [TOKEN]);
    }
  }
});
