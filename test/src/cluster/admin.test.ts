// The admin views of every node cover the whole cluster.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { buildCommit } from '@trunkline/dispatcher/internal/cli';
import { ConsolePage } from '../browser/console-page.js';
import { adminFetch } from '../support/admin-token.js';
import { Browser } from '../support/browser.js';
import { trunkline } from '../support/command.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

type Row = Record<string, string | number>;
interface Page {
  items: Row[];
  total: number;
  next?: string;
  missing: string[];
  stream: Row;
}

test('cluster-wide administration', requires('nats-server', 'prometheus', 'chromium', 'axe-core'), async (t) => {
  const more = { http: '127.0.0.1:0', services: [{ code: 41, kind: 'queue' as const, storage: 'memory' as const }] };
  await using system = await ProcessCluster.start({ cluster: { home: 'c' }, more });
  const [a, b, c] = [system.node('a'), system.node('b'), system.node('c')];
  for (const name of ['a', 'b', 'c']) await system.subscribe(name, 12);
  const http = a.logs('HTTP port open')[0]!.http as string;
  const command = async (...words: string[]) => {
    const run = trunkline(t, [...words, '--dispatcher', a.address]);
    await until(() => run.ended !== undefined, 'the command ends', LIMIT);
    return run.out + run.err;
  };

  await t.test('nodes are not counted as subscribers or providers', async () => {
    for (const node of [a, b, c]) {
      const { sentence, streams } = await node.query<Overview>({ show: 'overview' });
      assert.match(sentence, /^36 subscribers share 12 upstream subscriptions, 3 : 1; .*on 3 nodes$/);
      const [service] = await node.list<Row>('services');
      const { subscribers, upstreams, requestsOpened, requestsShared } = service!;
      assert.deepEqual(
        [streams, service!.streams, subscribers, upstreams, requestsOpened, requestsShared],
        [12, 12, 36, 12, 12, 24],
      );
    }
    assert.match(await command('sharing', '1'), /^36 subscribers of 1, 12 upstream subscriptions\n/);
    const { sent } = await system.provider.report();
    assert.ok(
      (await a.list<Row>('streams')).every(({ messagesIn }) => Number(messagesIn) > 0 && Number(messagesIn) < sent),
    );
  });

  await t.test('pagination across nodes is sorted and neither skips nor repeats a row', async () => {
    const keyOf = ({ params, node }: Row) => `${params} ${node}`;
    for (const sort of ['', 'params', '-params', '-messagesIn']) {
      const rows: Row[] = [];
      for (let after: unknown = 0; after !== undefined;) {
        const page = await [a, b, c][rows.length % 3]!.query<Page>({ show: 'streams', sort, after, limit: 5 });
        assert.equal(page.total, 36);
        rows.push(...page.items);
        after = page.next;
      }
      const keys = rows.map(keyOf);
      assert.deepEqual([keys.length, new Set(keys).size], [36, 36]);
      if (sort !== 'params') continue;
      assert.deepEqual(keys, [...keys].sort());
      assert.deepEqual(
        (await b.query<Page>({ show: 'streams', sort, after: 20, limit: 7 })).items.map(keyOf),
        keys.slice(20, 27),
      );
    }
    assert.equal((await a.query<Page>({ show: 'streams', where: 'node == owner' })).total, 12);
    await assert.rejects(a.query({ show: 'streams', where: 'nothing > 0' }), { code: 'FILTER_INVALID' });
    await assert.rejects(a.query({ show: 'streams', node: 'd' }), /unknown node d; the nodes are a, b, c/);
    assert.match(await command('streams', '--node', 'b'), /node +owner\n(.* b +[abc]\n){12}$/i);
  });

  await t.test("the stream view lists the subscribers of all nodes and the owner's provider", async () => {
    const { stream, items } = await a.query<Page>({ show: 'stream', code: 1, params: { id: 3 } });
    assert.deepEqual(
      [stream.subscribers, stream.node, items.map(({ node }) => node)],
      [3, stream.owner, ['a', 'b', 'c']],
    );
  });

  await t.test('one scrape returns the metrics of all nodes', async () => {
    const input = await (await adminFetch(`${http}/metrics/cluster`)).text();
    assert.deepEqual(
      input.match(/^trunkline_subscribers.*/gm),
      ['a', 'b', 'c'].map((node) => `trunkline_subscribers{dispatcher="${node}",service="1"} 12`),
    );
    const { status, stderr } = spawnSync('promtool', ['check', 'metrics'], { input, encoding: 'utf8' });
    assert.equal(status, 0, stderr);
  });

  await t.test('the history sums the nodes', async () => {
    const latest = async () => {
      const { items } = await b.query<{ items: { total: { subscribers: unknown[] } } }>({
        show: 'history',
        range: '1m',
      });
      return items.total.subscribers.at(-1);
    };
    await until(async () => (await latest()) === 36, 'all nodes have recorded their subscribers', LIMIT);
  });

  const page = await ConsolePage.open(await Browser.start(t), http);
  await page.size(1280, 800);
  await t.test('the console ends a session on another node, and the command line requires the node name', async () => {
    const victim = await b.client({ name: 'victim' });
    victim.on('error', () => {});
    assert.match(await command('kick', '1'), /node is required/);
    await page.shows(/36 subscribers share 12 upstream/);
    await page.go('#/sessions?find=victim');
    await page.press('victim');
    await page.confirm('Close session');
    await until(() => victim.state === 'closed', 'the session is closed');
    assert.match(await command('audit'), /kick +\d+ at b +ok/);
  });

  await t.test(
    'a view that a node of an earlier minor version lacks shows the other nodes and names the missing one',
    async () => {
      const views = new URL('../../../dispatcher/dist/admin/views/index.js', import.meta.url);
      const older = `import { views } from '${views}'; delete views.history; delete views.events;`;
      await b.dispatcher.kill();
      await b.startDispatcher({ node: ['--import', `data:text/javascript,${encodeURIComponent(older)}`] });
      await system.settled();
      await until(async () => (await a.query<Page>({ show: 'sessions' })).missing.length === 0, 'b responds', LIMIT);
      const { items, missing } = await a.query<Page>({ show: 'events' });
      assert.deepEqual([[...new Set(items.map(({ node }) => node))].sort(), missing], [['a', 'c'], ['b']]);
      assert.deepEqual((await a.query<Page>({ show: 'history' })).missing, ['b']);
      await assert.rejects(a.query({ show: 'events', sort: 'nothing' }), { code: 'PARAMS_INVALID' });
      await page.go('#/');
      await page.shows(
        /Node b is missing[\s\S]*subscribers \d+[\s\S]*Timeline[\s\S]*Node b is missing[\s\S]*reported by [ac]/,
      );
      await page.go('#/events');
      await page.shows(/Events \d+[\s\S]*Node b is missing[\s\S]*node c joined/);
      await page.checkLayouts('events');
      await b.restartDispatcher();
      await system.settled();
      await until(async () => (await a.query<Page>({ show: 'streams' })).total === 36, 'all streams are back', LIMIT);
      await until(async () => !/is missing/.test(await page.text()), 'the upgraded node is included', LIMIT);
    },
  );

  await t.test('reports a node with a different configuration, an unresponsive node and a lost node', async () => {
    b.write({ ...b.configuration, services: [...b.configuration.services, { code: 7 }] });
    assert.match(await command('reload', '--node', 'b'), /added: 7/);
    await page.go('#/');
    await page.shows(/node b has different services/);
    c.dispatcher.signal('SIGSTOP');
    const { missing, total } = await a.query<Page>({ show: 'streams' });
    assert.deepEqual([missing, total], [['c'], 24]);
    await c.dispatcher.kill();
    await page.shows(/node c is down, and its queues are unavailable/);
    await page.shows(/Node c is missing[\s\S]*Timeline[\s\S]*node c was lost/);
    assert.equal((await a.query<Row>({ show: 'service', code: 1 })).kind, 'live', 'the home is not needed');
    await page.press('Cluster');
    await page.shows(/c\s+lost/);
    await page.checkLayouts('nodes');
    await page.checkFaults();
    assert.match(await command('nodes'), /\nc +lost /);
    const commits = (await a.list<{ commit: string }>('nodes')).map(({ commit }) => commit);
    assert.deepEqual(commits, Array(3).fill(buildCommit ?? ''));
  });
});
