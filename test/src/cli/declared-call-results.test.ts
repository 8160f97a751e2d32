// Neither the command line, HTTP nor `useValue` takes a part of a declared call for its answer.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider, type Subscription } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { latestOf } from '../../../subscriber-sdk/dist/client.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { relayTo } from '../support/memory-relays.js';
import { until } from '../support/wait.js';

/** Starts a run that has reported progress. */
async function midway(t: TestContext, isRelayed: boolean, options = {}, more = {}) {
  const http = '127.0.0.1:0';
  const centre = await InProcessDaemon.start(t, [{ code: 1, serves: 'calls', deadline: '1m', ...options }], {
    http,
    ...more,
  });
  const front = isRelayed
    ? await InProcessDaemon.start(t, [{ code: 1, ...options, providers: [relayTo(centre.address)] }], { http })
    : centre;
  const runs: Subscription[] = [];
  const provide = async () => {
    const provider = await connectProvider(centre.address, quiet);
    t.after(() => provider.close());
    provider.provide(1, (run) => {
      if (runs.push(run) === 1) run.respond(1);
      else run.end();
    });
    return provider;
  };
  const provider = await provide();
  const [near, client] = [await connect(centre.address, quiet), await connect(front.address, quiet)];
  t.after(() => Promise.all([near.close(), client.close()]));
  await new Promise((resolve) => near.subscribe(1, {}, resolve));
  const origin = front.logged.find((line) => typeof line.http === 'string')!.http as string;
  const get = async (path: string) => {
    const response = await fetch(new URL(`/services/1/${path}`, origin));
    return response.ok ? response.text() : response.status;
  };
  const request = () => trunklineInProcess(t, ['request', '1', '--dispatcher', front.address]);
  const { counters } = front.dispatcher.core;
  const { accepted } = counters;
  const joined = (readers: number) => until(() => counters.accepted >= accepted + readers, 'the readers have joined');
  return { runs, provider, provide, client, get, request, joined };
}

for (const isRelayed of [false, true]) {
  const where = isRelayed ? 'through a relay' : 'on one dispatcher';
  const RING = { keep: { ring: 9 } };

  test(`by default, value returns the newest or first matching response of a running call, ${where}`, async (t) => {
    const { runs, get, joined } = await midway(t, isRelayed, RING);
    const match = get(`value?filter=${encodeURIComponent('tag == "started"')}`);
    await joined(1);
    assert.equal(await get('value'), '1');
    runs[0]!.respond(2, { tag: 'started' });
    assert.equal(await match, '2');
  });

  test(`by default, value returns the newest response of a cached call at its timeout, ${where}`, async (t) => {
    const { get, client } = await midway(t, isRelayed, { cache: '1m' });
    await new Promise((resolve) => client.subscribe(1, {}, resolve));
    assert.equal(await get('value?timeout=500ms'), '1');
  });

  test(`by default, value starts a new run if it joins after the last response, ${where}`, async (t) => {
    const { runs, get, joined } = await midway(t, isRelayed);
    const value = get('value');
    await joined(1);
    runs[0]!.end();
    assert.deepEqual([await value, runs.length], ['', 2]);
  });

  for (const options of [RING, { cache: '1m' }, { serves: undefined, keep: 'last' }]) {
    test(`final=true yields the last response or a timeout with ${JSON.stringify(options)}, ${where}`, async (t) => {
      const { runs, get, joined } = await midway(t, isRelayed, options);
      assert.equal(await get('value?final=yes'), 400);
      const value = get('value?final=true');
      await joined(1);
      assert.equal(await get('value?final=true&timeout=100ms'), 504);
      runs[0]!.respond(2, { final: true });
      assert.deepEqual([await value, runs.length], ['2', 1]);
      if ('cache' in options) assert.deepEqual([await get('value?final=true'), runs.length], ['2', 1]);
    });
  }

  test(`a late HTTP stream has one gap, and a late trunkline request is incomplete, ${where}`, async (t) => {
    const { runs, get, request, joined } = await midway(t, isRelayed);
    const [stream, value, command] = [get('stream'), get('value?final=true'), request()];
    await joined(3);
    runs[0]!.respond('"tail"');
    runs[0]!.end();
    assert.deepEqual(String(await stream).match(/gap|tail/g), ['gap', 'tail']);
    assert.deepEqual([await value, await command.exited, runs.length], ['"tail"', 1, 1]);
    assert.match(command.err, /incomplete/);
  });

  test(`trunkline request prints a call that a ring retains whole, ${where}`, async (t) => {
    const { runs, request, joined } = await midway(t, isRelayed, RING);
    const command = request();
    await joined(1);
    runs[0]!.respond(2);
    runs[0]!.end();
    assert.deepEqual([await command.exited, command.out], [0, '1\n2\n']);
  });

  test(`the progress of a lost run is not the answer of the next, ${where}`, async (t) => {
    const { provider, provide, get, request, joined } = await midway(t, isRelayed, RING);
    const [value, command] = [get('value?final=true'), request()];
    await joined(2);
    await provider.close();
    await provide();
    assert.deepEqual([await value, await command.exited], [503, 1]);
  });

  test(`progress is not the answer if the role hides the last response, ${where}`, async (t) => {
    const roles = { guest: { subscribe: [1], provide: [1], filter: "tag != 'secret'" } };
    const { runs, client, get, request, joined } = await midway(t, isRelayed, RING, {
      access: { roles, anonymous: 'guest' },
    });
    const table = latestOf(client, 1, undefined, {});
    const [value, command] = [get('value?final=true'), request()];
    await joined(3);
    runs[0]!.respond(2, { key: 'result', tag: 'secret', final: true });
    await until(() => table.status === 'ended', 'the call has ended');
    assert.deepEqual([await value, await command.exited, table.error?.code], [403, 1, 'FORBIDDEN']);
  });
}
