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

/** Starts the dispatchers. The first run reports progress, and later ones end at once. */
async function start(t: TestContext, isRelayed: boolean, options = {}, more = {}) {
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
  const [near, client] = [await connect(centre.address, quiet), await connect(front.address, quiet)];
  t.after(() => Promise.all([near.close(), client.close()]));
  const origin = front.logged.find((line) => typeof line.http === 'string')!.http as string;
  const get = async (path: string) => {
    const response = await fetch(new URL(`/services/1/${path}`, origin));
    return response.ok ? response.text() : response.status;
  };
  const request = (...more: string[]) =>
    trunklineInProcess(t, ['request', '1', '--dispatcher', front.address, ...more]);
  const { core, registry } = front.dispatcher;
  let accepted = 0;
  const joined = (readers: number) =>
    until(() => core.counters.accepted >= accepted + readers, 'the readers have joined');
  /** Starts the first run for readers that are waiting for a provider. */
  const begin = async (readers: number) => {
    const [here, there] = [registry.service(1)!, centre.dispatcher.registry.service(1)!];
    await until(
      () => here.subscribers === readers && (!isRelayed || there.subscribers === here.streams),
      'the readers wait',
    );
    const provider = await provide();
    await joined(readers);
    return provider;
  };
  /** Starts the first run for a subscriber, or for a caller with a key. */
  const progress = async (execution?: string) => {
    await provide();
    await new Promise((resolve) => near.subscribe(1, execution === undefined ? {} : { call: { execution } }, resolve));
    accepted = core.counters.accepted;
  };
  return { runs, provide, client, get, request, joined, begin, progress };
}

async function midway(t: TestContext, isRelayed: boolean, options = {}, execution?: string) {
  const system = await start(t, isRelayed, options);
  await system.progress(execution);
  return system;
}

for (const isRelayed of [false, true]) {
  const where = isRelayed ? 'through a relay' : 'on one dispatcher';
  const RING = { keep: { ring: 9 } };

  test(`by default, value returns the first or first matching response of its run, ${where}`, async (t) => {
    const { runs, get, begin } = await start(t, isRelayed, RING);
    const [first, match] = [get('value'), get(`value?filter=${encodeURIComponent('tag == "started"')}`)];
    const last = get('value?final=true');
    await begin(3);
    assert.equal(await first, '1');
    runs[0]!.respond(2, { tag: 'started' });
    assert.equal(await match, '2');
    runs[0]!.respond(3, { final: true });
    assert.deepEqual([await last, runs.length], ['3', 1]);
  });

  test(`by default, value returns the newest response of a cached call at its timeout, ${where}`, async (t) => {
    const { get, client } = await midway(t, isRelayed, { cache: '1m' });
    await new Promise((resolve) => client.subscribe(1, {}, resolve));
    assert.equal(await get('value?timeout=500ms'), '1');
  });

  test(`value and trunkline request do not join a running call, ${where}`, async (t) => {
    const { runs, get, request } = await midway(t, isRelayed, RING);
    const [value, command] = [get('value'), request()];
    assert.deepEqual([await value, await command.exited, command.out, runs[0]!.over], ['', 1, '', false]);
    runs[0]!.end();
  });

  for (const options of [{ cache: '1m' }, { serves: undefined, keep: 'last' }]) {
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

  test(`a late HTTP stream has one gap, ${where}`, async (t) => {
    const { runs, get, joined } = await midway(t, isRelayed);
    const stream = get('stream');
    await joined(1);
    runs[0]!.respond('"tail"');
    runs[0]!.end();
    assert.deepEqual(String(await stream).match(/gap|tail/g), ['gap', 'tail']);
  });

  test(`a trunkline request that rejoins a run late is incomplete, ${where}`, async (t) => {
    const { runs, request, joined } = await midway(t, isRelayed, {}, 'key');
    const command = request('--execution', 'key');
    await joined(1);
    runs[0]!.respond('"tail"');
    runs[0]!.end();
    assert.deepEqual([await command.exited, runs.length], [1, 1]);
    assert.match(command.err, /incomplete/);
  });

  test(`trunkline request prints a call that a ring retains whole, ${where}`, async (t) => {
    const { runs, request, joined } = await midway(t, isRelayed, RING, 'key');
    const command = request('--execution', 'key');
    await joined(1);
    runs[0]!.respond(2);
    runs[0]!.end();
    assert.deepEqual([await command.exited, command.out], [0, '1\n2\n']);
  });

  test(`the progress of a lost run is not the answer of the next, ${where}`, async (t) => {
    const { provide, get, request, begin } = await start(t, isRelayed, RING);
    const [value, command] = [get('value?final=true'), request()];
    await (await begin(2)).close();
    await provide();
    assert.deepEqual([await value, await command.exited], [503, 1]);
  });

  test(`progress is not the answer if the role hides the last response, ${where}`, async (t) => {
    const roles = { guest: { subscribe: [1], provide: [1], filter: "tag != 'secret'" } };
    const { runs, client, get, request, begin } = await start(t, isRelayed, RING, {
      access: { roles, anonymous: 'guest' },
    });
    const table = latestOf(client, 1, undefined, {});
    const [value, command] = [get('value?final=true'), request()];
    await begin(3);
    runs[0]!.respond(2, { key: 'result', tag: 'secret', final: true });
    await until(() => table.status === 'ended', 'the call has ended');
    assert.deepEqual([await value, await command.exited, table.error?.code], [403, 1, 'FORBIDDEN']);
  });
}
