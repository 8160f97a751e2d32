import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Claim, ClaimIndex, OTHER_PROVIDERS, Rank, yielding } from '../../../dispatcher/dist/sources/election.js';
import { Health, provesRoute } from '../../../dispatcher/dist/sources/process/health.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { observe, startApi } from './harness.js';

test('a failing runner is unavailable only while others can serve all of its codes', () => {
  const failing: Claim = { runner: 'a', codes: [1, 2], rank: Rank.EXTERNAL, held: true, failing: true };
  const other: Claim = { runner: 'b', codes: [1, 2], rank: Rank.OWN, held: false };
  const rankBeside = (more: Partial<Claim>) => yielding(failing, new ClaimIndex([failing, { ...other, ...more }])).rank;
  assert.equal(rankBeside({}), Rank.UNAVAILABLE);
  for (const more of [{ failing: true }, { codes: [1] }, { rank: Rank.UNAVAILABLE }, { runner: OTHER_PROVIDERS }])
    assert.equal(rankBeside(more), Rank.EXTERNAL);
});

test('a source fails after ten seconds of repeated failures, but not after one, or beside a success', () => {
  const verdict = (countsAt: (second: number) => [errors: number, successes: number], isSuspect = true) => {
    const health = new Health();
    return Array.from({ length: 60 }, (_, second) => {
      const [errors, successes] = countsAt(second);
      return health.assess({ active: true, isSuspect, counts: { errors, successes } }, 1000 * second);
    }).indexOf(true);
  };
  const failures = (second: number): [number, number] => [second, 0];
  const verdicts = [
    verdict(failures),
    verdict(failures, false),
    verdict((second) => [Math.min(1, second), 0]),
    verdict((second) => [second, Math.floor(second / 5)]),
  ];
  assert.deepEqual(verdicts, [11, -1, -1, -1]);
});

test('an error proves the route, unless it bars the client and no stream is live', () => {
  const doubted = (hasLiveStream: boolean) =>
    [200, 403, 404, 500, 502, 503].filter((status) => !provesRoute(status, hasLiveStream));
  assert.deepEqual([doubted(false), doubted(true)], [[403, 502], []]);
});

test('a source that is down for all runners moves less and less often', () => {
  const runners = [0, 1, 2].map(() => ({ health: new Health(), errors: 0, isFailing: false }));
  const moves: number[] = [];
  let active = runners[0]!;
  for (let second = 0; second < 6 * 3600; second++) {
    active.errors++;
    for (const each of runners) {
      const signs = { active: each === active, isSuspect: true, counts: { errors: each.errors, successes: 0 } };
      each.isFailing = each.health.assess(signs, 1000 * second);
    }
    const able = active.isFailing ? runners.find(({ isFailing }) => !isFailing) : undefined;
    if (able !== undefined) moves.push(second);
    active = able ?? active;
  }
  const within = (hour: number) => moves.filter((second) => Math.floor(second / 3600) === hour).length;
  assert.ok(within(0) <= 20 && within(5) >= 1 && within(5) <= runners.length, `moves at ${moves}`);
});

test(
  'in a cluster, only a runner serves a source unless its service sets providers',
  requires('nats-server'),
  async (t) => {
    const api = await startApi(t, (_, response) => response.end('"api"'));
    const source = { name: 'api', path: '/', every: '1h' };
    const services = [
      { code: 2, source },
      { code: 3, source, providers: 'dynamic' },
      { code: 4, providers: 'dynamic' },
    ];
    const more = { sources: { api: { http: api.url, budget: '100/1s' } }, services };
    await using cluster = await ProcessCluster.start({ nodes: ['a'], more } as never);
    const node = cluster.node('a');
    const provider = await node.publisher();
    provider.on('error', () => {});
    for (const code of [2, { from: 2, to: 4 }]) provider.provide(code, (request) => void request.respond('other'));
    const client = await node.client();
    const open = [3, 4].map((code) => observe(client, code));
    await until(() => open.every(({ texts }) => /other/.test(texts.join())), 'the provider serves the rest', LIMIT);
    const seen = observe(client, 2);
    await until(() => seen.texts.length > 0, 'the source has a value', LIMIT);
    assert.deepEqual(seen.texts, ['"api"']);
  },
);
