import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription } from '@trunkline/publisher';
import { namedToken } from '../dispatcher/access/secured-daemon.js';
import { Site } from '../dispatcher/http/clients/site.js';
import { blocksOf } from '../docs/repository.js';
import { Browser } from '../support/browser.js';
import { requires } from '../support/requirements.js';
import { SECRET, signWithSecret } from '../support/shared-secret.js';
import { until } from '../support/wait.js';
import { snippetWith, startSite } from './react-site.js';

/** A page whose `show(props)` renders the hook at once. `seen` lists the events with the `label` of their handler. */
const probe = `
import { Activity, StrictMode } from 'react';
import { flushSync } from 'react-dom';
import { createRoot } from 'react-dom/client';
import { TrunklineProvider, useEvents } from 'trunkline/react';

function Probe({ code = 1, label = '', then, ...options }) {
  const handle = (event) => (seen.push(label + event), then?.(event));
  globalThis.hook = useEvents(code, { room }, handle, { onGap: () => seen.push('gap'), ...options });
}
const log = { ...console, warn: (_, text) => warnings.push(text) };
const root = createRoot(document.body.appendChild(document.createElement('main')));
globalThis.show = ({ token = ada, mode, userClaim, ...props } = {}) => flushSync(() => root.render(
  <StrictMode><TrunklineProvider token={token} userClaim={userClaim} log={log}><Activity mode={mode}><Probe {...props} /></Activity></TrunklineProvider></StrictMode>,
));
globalThis.unmount = () => flushSync(() => root.render(null));
const family = {};
const versions = new Set([Probe]);
renderer.setRefreshHandler((type) => (versions.has(type) && family.current ? family : undefined));
globalThis.refresh = () => {
  versions.add((family.current = (props) => Probe(props)));
  renderer.scheduleRefresh(fiberRoot, { updatedFamilies: new Set([family]), staleFamilies: new Set() });
};`;

/** The interface through which Fast Refresh replaces a component. */
const DEVTOOLS = `globalThis.__REACT_DEVTOOLS_GLOBAL_HOOK__ = {
  supportsFiber: true,
  inject: (renderer) => void (globalThis.renderer = renderer),
  onCommitFiberRoot: (_, root) => (globalThis.fiberRoot = root),
};`;

test('useEvents', requires('chromium'), async (t) => {
  const [browser, { origin, target }] = await Promise.all([Browser.start(t), startSite(t, [probe])]);
  const roles = { feed: { provide: 'all' }, user: { subscribe: [1, 2, 4], filter: "key == '' || key == claims.id" } };
  const site = await Site.start(
    t,
    [
      { code: 1, push: true, params: { properties: { room: { type: 'integer' } } }, keep: { ring: 4 } },
      { code: 2 },
      { code: 4, cache: '1m', deadline: '1h', linger: '1m' },
    ],
    {
      access: { roles, tokens: [namedToken('feed')], jwt: { secret: SECRET, defaultRole: 'user' } },
    },
  );
  target.port = Number(new URL(site.url).port);
  const page = await browser.open(`${origin}/0`, DEVTOOLS);
  const claims = { ada: { id: 'ada', jti: 1 }, renewed: { id: 'ada', jti: 2 }, bob: { id: 'bob' } };
  for (const [name, each] of Object.entries(claims)) await page.run(`globalThis.${name} = '${signWithSecret(each)}'`);
  let room = 0;
  const post = async (events: number[], key = '') => {
    const lines = events.map((body) => JSON.stringify({ params: { room }, body, key })).join('\n');
    const { status } = await site.post('/services/1/publish', lines, 'application/x-ndjson', {
      authorization: 'Bearer feed',
    });
    assert.equal(status, 200);
  };
  const becomes = async (expression: string, expected: unknown) => {
    await until(async () => (await page.run(expression)) === expected, expression).catch(() => {});
    assert.equal(await page.run(expression), expected);
  };
  const sees = (events: string) => becomes('seen.join()', events);
  const after = (script: string, status = 'live') => page.run(script).then(() => becomes('hook.status', status));
  const sessions = () =>
    [...site.local.dispatcher.peers.values()].filter(({ principal }) => principal.by === 'signature');
  t.beforeEach(() => page.run(`unmount(); seen = []; warnings = []; room = ${++room}`));

  await t.test('delivers each event once to the latest handler, across renders and a new token', async () => {
    await post([1, 2]);
    await after('show()');
    await sees('1,2');
    await after(`show({ label: 'a' })`);
    await post([3]);
    await sees('1,2,a3');
    await Promise.all([after('show({ token: renewed })'), post([4, 5])]);
    await post([6]);
    await becomes(`seen.join().replaceAll('a', '')`, '1,2,3,4,5,6');
  });

  for (const [start, expected] of [
    ['kept', '1,2,3'],
    ['live', '2,3'],
  ]) {
    await t.test(`with the start "${start}", receives what it has missed while disconnected`, async () => {
      await post([1]);
      await after(`next = ada; show({ start: '${start}', token: () => next })`);
      await page.run('void (next = new Promise((resolve) => (globalThis.resume = resolve)))');
      for (const { session } of sessions()) session.close('SESSION_LOST', '', true);
      await becomes('hook.status', 'stale');
      await post([2, 3]);
      await after('resume(ada)');
      await sees(expected!);
    });
  }

  for (const pause of ['enabled: false', `mode: 'hidden'`]) {
    await t.test(`resumes after ${pause}, and reports lost events in order`, async () => {
      await after('show()');
      await post([1]);
      await sees('1');
      await page.run(`show({ ${pause} })`);
      await post([2, 3, 4, 5, 6]);
      await after('show()');
      await sees('1,gap,3,4,5,6');
      await becomes('hook.gaps', 1);
    });
  }

  for (const [kind, prefix] of [
    ['string', ''],
    ['function', '() => '],
  ]) {
    await t.test(`with userClaim, a token ${kind} with a random claim keeps the position`, async () => {
      const props = (id: number, csrf: string) =>
        `{ userClaim: 'id', token: ${prefix}'${signWithSecret({ id, csrf })}' }`;
      await post([1]);
      await after(`show(${props(7, 'a')})`);
      await sees('1');
      await after(`show(${props(7, 'b')})`);
      await post([2]);
      await sees('1,2');
      await after(`show(${props(8, 'c')})`);
      await sees('1,2,1,2');
      await becomes('/userClaim/.test(warnings)', false);
    });

    await t.test(`warns once of a token ${kind} that names no user`, async () => {
      for (const name of ['ada', 'bob']) await after(`show({ token: ${prefix}${name} })`);
      await becomes('warnings.filter((text) => /set userClaim/.test(text)).length', 1);
    });

    await t.test(`carries neither events nor the position over to another user's token ${kind}`, async () => {
      await post([1], 'bob');
      await post([2, 3, 4], 'ada');
      await after(`show({ token: ${prefix}ada, then: () => show({ token: ${prefix}bob, label: 'bob' }) })`);
      await sees('2,bob1');
    });
  }

  await t.test('waits for a running handler across a new token, and continues after its failure', async () => {
    await post([1, 2, 3]);
    await after('show({ then: () => new Promise((_, reject) => (globalThis.fail = reject)) })');
    await sees('1');
    await after('show({ token: renewed })', 'stale');
    await until(
      () => sessions().some(({ principal }) => principal.proof === signWithSecret(claims.renewed)),
      'the new token is in use',
    );
    await sees('1');
    await after('fail(new Error())');
    await sees('1,2,3');
  });

  await t.test('starts over for other params, and stops at once when unmounted', async () => {
    await post([1]);
    await after('show()');
    await sees('1');
    room++;
    await post([2, 3]);
    await page.run('room++; show({ then: unmount })');
    await until(() => sessions().length === 0, 'the page has left');
    await sees('1,2');
  });

  await t.test('reports errors, after which refetch continues', async () => {
    await after('show({ code: 3 })', 'ended');
    await becomes('hook.error.code', 'FORBIDDEN');
    await post([1]);
    await after('show()');
    await sees('1');
    for (const { id } of sessions()) site.local.dispatcher.kick(id);
    await becomes('hook.error?.code', 'KICKED');
    await post([2]);
    await after('hook.refetch()');
    await sees('1,2');
  });

  await t.test('reads a completed stream again only for refetch', async () => {
    let calls = 0;
    site.provider.provide(2, () => ++calls);
    await after('show({ code: 2 })', 'ended');
    assert.equal(await page.run('show({ code: 2, token: renewed }); hook.error ?? hook.status'), 'ended');
    assert.equal(await page.run('refresh(); hook.status'), 'ended');
    await page.run('hook.refetch()');
    await sees('1,2');
  });

  await t.test('repeats no events after Fast Refresh', async () => {
    await post([1, 2]);
    await after('show()');
    await sees('1,2');
    await after('refresh()');
    await post([3]);
    await sees('1,2,3');
  });

  const runs: Subscription[] = [];
  site.provider.provide(4, (request) => {
    runs.push(request);
    request.respond(1);
  });
  for (const [cause, interrupt, expected] of [
    ['a gap', (run: Subscription) => run.gap() && run.end(), '1,gap,gap,1'],
    ['a failed handler', (run: Subscription) => run.end({ code: 'HANDLER_FAILED' }), '1,gap,1'],
    ['a kick', () => sessions().map(({ id }) => site.local.dispatcher.kick(id)), '1'],
  ] as const) {
    await t.test(`one refetch completes an answer after ${cause}`, async () => {
      await after('show({ code: 4 })');
      await sees('1');
      interrupt(runs.at(-1)!);
      await becomes('hook.error !== undefined', true);
      await after('hook.refetch()');
      await sees(expected);
      runs.at(-1)!.respond(2, { final: true });
      await sees(`${expected},2`);
      await becomes('hook.error?.code ?? hook.status', 'ended');
    });
  }
});

test("the React guide's inbox reloads from the application after a gap", requires('chromium'), async (t) => {
  const code = `${snippetWith('function Inbox').replace('5000', '100')}
    import { createRoot } from 'react-dom/client';
    createRoot(document.body.appendChild(document.createElement('main'))).render(<App user="ada" token="" />);`;
  const [browser, { origin, target, routes }] = await Promise.all([Browser.start(t), startSite(t, [code])]);
  const services = [JSON.parse(blocksOf('docs/react.md')('json'))];
  const first = await Site.start(t, services, {}, '');
  const second = await Site.start(t, services, {}, '');
  const stored = [{ id: 1, text: 'a' }];
  let failures = 0;
  routes.set('/api/notifications', () => (failures-- > 0 ? undefined : stored));
  target.port = Number(new URL(first.url).port);
  const page = await browser.open(`${origin}/0`);
  const shows = (text: string) =>
    until(async () => (await page.run(`document.querySelector('ul.live')?.textContent`)) === text, text);
  await shows('a');
  stored.push({ id: 2, text: 'b' });
  await first.post('/services/1001/publish?params.user=ada', JSON.stringify(stored[1]));
  await shows('ab');
  stored.push({ id: 3, text: 'c' });
  failures = 2;
  target.port = Number(new URL(second.url).port);
  await first.local.daemon.stop();
  await shows('abc');
});
