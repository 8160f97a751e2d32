// Which polls and saved results the params of an invalidation select.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { selectedIds } from '../../../dispatcher/dist/core/selected-requests.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { until } from '../support/wait.js';
import { connectClient, observe, startSources } from './harness.js';
import { machineOf } from './saving-machine.js';
import { PATIENCE } from './servers.js';

const scalar = { type: ['integer', 'string'] };
const params = { properties: { team: scalar, limit: scalar, view: scalar }, required: ['team', 'limit'] };
const REQUESTS = [
  { team: 7, limit: 50, view: 'list' },
  { team: 7, limit: 20 },
  { team: 8, limit: 50 },
];
const SERVICES = {
  path: { params, path: '/{team}/{limit}' },
  post: { params, path: '/', post: { team: '{team}', limit: '{limit}' } },
  // A larger batch would fill its free places with the other keys.
  batch: { params, path: '/{limit}?ids={$keys}', each: '/*', batch: { key: '{team}', at: '#', size: 1 } },
};

/** Returns the indexes of the requests that get a new result after an invalidation. */
async function polledAfter(t: TestContext, service: object, pattern: object, results: string): Promise<number[]> {
  const start = machineOf(t);
  const boot = (version: number) =>
    Object.assign(start({ service }), { answer: () => ({ body: `{"7":${version},"8":${version}}` }) });
  let api = boot(0);
  const streams = REQUESTS.map((each) => api.subscribe(each));
  await api.read(REQUESTS[0]);
  if (results === 'remembered') for (const { leave } of streams) leave();
  if (results === 'saved') api = boot(1);
  api.answer = () => ({ body: '{"7":1,"8":1}' });
  api.source.poller.invalidate(api.services[0]!, pattern, false);
  if (results === 'restarted') api = boot(1);
  const polled: number[] = [];
  for (const [at, each] of REQUESTS.entries()) if ((await api.read(each)).at(-1)!.includes('1')) polled.push(at);
  t.mock.reset();
  return polled;
}

for (const [kind, service] of Object.entries(SERVICES)) {
  test(`params select polls and their results like streams (${kind})`, async (t) => {
    for (const [pattern, selected, isDetermined] of [
      [{ team: 7 }, [0, 1], false],
      [{ limit: '50' }, [0, 2], false],
      [{ team: 9 }, [], false],
      [{ team: 7, limit: 50 }, [0], true],
      [{ team: '7', limit: 50 }, [0], true],
      // A request for another view would get the same result.
      [{ team: '7', view: 'board' }, [0, 1], false],
      [{ team: 7, limit: 50, view: 'board' }, [0], true],
    ] as const) {
      for (const results of ['polled', 'remembered', 'restarted', 'saved']) {
        const expected = results === 'saved' && !isDetermined ? [0, 1, 2] : selected;
        assert.deepEqual(
          await polledAfter(t, service, pattern, results),
          expected,
          `${JSON.stringify(pattern)} ${results}`,
        );
      }
    }
  });
}

test('a poll that two services share is selected by the params of the invalidated one', async (t) => {
  const other = { params, path: '/{limit}/{team}' };
  const api = machineOf(t)({ service: SERVICES.path, others: [other] });
  await api.read({ team: 7, limit: 50 });
  await api.read({ team: 50, limit: 7 }, 1);
  const counts: number[] = [];
  for (const team of [50, 7]) {
    api.source.poller.invalidate(api.services[0]!, { team }, false);
    await api.run(3);
    counts.push(api.requests.length);
  }
  assert.deepEqual(counts, [1, 2]);
});

test('the requests that a pattern selects are listed up to a limit', () => {
  assert.deepEqual(selectedIds({ a: '1' }, JSON.stringify), new Set(['{"a":"1"}', '{"a":1}', '{}']));
  assert.equal(selectedIds({ a: 1, b: 1, c: 1, d: 1, e: 1, f: 1 }, JSON.stringify), undefined);
});

test('partial params reach a command with an optional param, and complete ones keep its other saved results', async (t) => {
  const integer = { type: 'integer' };
  const source = { command: ['sh', '-c', 'echo $$', '{team}'], every: '1h', saveResults: true };
  const services = [{ code: 1, params: { properties: { team: integer, limit: integer }, required: ['team'] }, source }];
  const { local } = await startSources(t, {}, services, { dataDirectory: temporaryFolder(t) });
  let client = await connectClient(t, local.address);
  const invalidate = (pattern: object) => client.request(0, { params: { do: 'invalidate', code: 1, params: pattern } });
  const restart = async () => {
    await local.daemon.stop();
    await local.run();
    client = await connectClient(t, local.address);
    // The runner is active once it has answered.
    const { texts } = observe(client, 1, { team: 1 });
    await until(() => texts.length > 0, 'the runner is active', PATIENCE);
  };
  const open = async () => {
    const streams = [{ team: 7, limit: 50 }, { team: 7 }, { team: 8 }].map((each) => observe(client, 1, each).texts);
    await until(() => streams.every((texts) => texts.length > 0), 'all have a value', PATIENCE);
    return streams;
  };
  let before = await open();
  await invalidate({ team: 7 });
  await until(() => before[0]!.length + before[1]!.length === 4, 'both polls of the team have run', PATIENCE);
  assert.equal(before[2]!.length, 1);
  for (const [pattern, changed] of [
    [{ team: 7, limit: 50 }, [true, true, false]],
    [{ team: 7 }, [true, true, true]],
  ] as const) {
    const values = before.map((texts) => texts.at(-1));
    await client.close();
    await restart();
    await invalidate(pattern);
    before = await open();
    assert.deepEqual(
      before.map(([text], at) => text !== values[at]),
      changed,
    );
  }
});
