// Needs its own process, because it forces garbage collections.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { EventReader, SSE } from '../../support/event-reader.js';
import { quiet } from '../../support/in-process-daemon.js';
import { pushed } from '../../support/pushed.js';
import { until } from '../../support/wait.js';
import { namedToken, SecuredDaemon } from '../access/secured-daemon.js';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

const services = [
  { code: 1, name: 'usage', keep: 'last' },
  { code: 2, name: 'notes', ...pushed },
  { code: 3, name: 'report', cache: '1h', deadline: '1h' },
  { code: 4, name: 'jobs', kind: 'queue', storage: 'memory' },
];

function accessFor(count: number) {
  const names = Array.from({ length: count }, (_, index) => `tenant${index}`);
  const role = { subscribe: 'all', provide: 'all', publish: 'all', consume: 'all', amqp: 'all', admin: ['view'] };
  return {
    roles: Object.fromEntries(names.map((name) => [name, role])),
    tokens: names.map((name) => namedToken(name)),
  };
}

test('a reload frees the old configuration, although its clients stay and its URLs are kept', async (t) => {
  const daemon = await SecuredDaemon.start(t, services, { access: accessFor(1) });
  const provider = await connectProvider(daemon.local.address, { ...quiet, token: 'tenant0' });
  t.after(() => provider.close());
  provider.provide(1, (subscription) => void subscription.respond(1));
  provider.provideCall(3, () => 1);
  const old = new Map<string, WeakRef<object>>();

  async function addTenant(index: number): Promise<void> {
    const token = `tenant${index}`;
    await daemon.reload({ access: accessFor(index + 1) });
    const { configuration } = daemon.local.dispatcher;
    const { access, services: definitions } = configuration;
    for (const [name, part] of Object.entries({ configuration, access, definitions, roles: access!.roles }))
      old.set(`${name} ${index}`, new WeakRef(part!));
    const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
    const query = `?params.tenant=${token}`;
    for (let round = 0; round < 2; round++) {
      for (const path of [`/services/usage/value${query}`, '/api/overview'])
        assert.equal((await daemon.get(token, path)).status, 200);
      for (const path of [
        `/services/notes/publish${query}`,
        `/services/report/request?timeout=1${index}s`,
        '/queues/jobs',
      ]) {
        const response = await fetch(daemon.url + path, { method: 'POST', headers, body: '{}' });
        assert.ok(response.ok, await response.text());
      }
    }
    await EventReader.open(t, `${daemon.url}/services/notes/stream${query}`, { ...SSE, ...headers });
    const client = await connect(daemon.local.address, { ...quiet, token });
    t.after(() => client.close());
    await client.subscribe(1, { params: { token } }, () => {}).accepted();
    client.consume(4, { group: token }, () => {});
    await (await (await daemon.amqp(token)).channel()).assertQueue(token);
  }

  for (let index = 1; index <= 3; index++) await addTenant(index);
  await daemon.reload({ access: accessFor(5) });
  const kept = () => [...old].filter(([, part]) => part.deref() !== undefined).map(([name]) => name);
  const isFreed = () => {
    collectGarbage();
    return kept().length === 0;
  };
  await until(isFreed, 'the old configurations are freed').catch(() => assert.deepEqual(kept(), []));
});
