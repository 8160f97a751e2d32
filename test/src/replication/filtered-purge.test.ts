import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { purgeMatching } from '@trunkline/subscriber';
import { requires } from '../support/requirements.js';
import { numbers, queue, ReplicatedCluster } from './replicated-cluster.js';

test(
  'a purge through another node obeys the role filter, and survives a takeover',
  requires('nats-server'),
  async () => {
    const access = {
      roles: {
        eu: { admin: ['queues'], filter: 'tag == "eu"' },
        all: { consume: 'all', groups: 'all', publish: 'all', subscribe: 'all', admin: ['view', 'queues'] },
      },
      tokens: [{ name: 'eu', role: 'eu', sha256: createHash('sha256').update('eu').digest('hex') }],
      anonymous: 'all',
    } as never;
    await using system = await ReplicatedCluster.create({ services: [queue(41)], access });
    await system.start('a');
    await system.roles({ a: 'home' });
    const b = await system.start('b');
    await system.roles({ a: 'home', b: 'standby' });
    const jobs = numbers(8).map((body) => ({ body, tag: body % 2 ? 'eu' : 'us' }));
    await (await b.publisher()).publishMany(41, jobs);
    const [client, operator] = [await b.client(), await b.client({ token: 'eu' })];
    assert.equal((await purgeMatching(operator, 41, 'body > 4 || tag == "us"')).purged, 2);
    const params = { do: 'purgeMatching', code: 41, filter: 'true', scan: '' };
    const { scan } = (await client.request(0, { params })).json() as { scan: string };

    await system.destroy('a');
    await system.roles({ b: 'home' });

    await assert.rejects(client.request(0, { params: { ...params, scan } }), { code: 'DISCONNECTED' });
    assert.deepEqual(
      (await client.queues.peek(41)).map(({ body }) => body),
      [1, 2, 3, 4, 6, 8],
    );
  },
);
