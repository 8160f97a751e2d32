import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { TestMember } from '../cluster/fixtures.js';
import { blocksOf } from '../docs/repository.js';
import { Browser } from '../support/browser.js';
import { startFirefox } from '../support/firefox.js';
import { NatsServer } from '../support/nats-server.js';
import { FULL_SHARE } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { type AnyBrowser, fileOf, LIMIT, openTab, PRINTED, PROGRAMS, startNode, startSite } from './notifications.js';

/** Opens ten tabs of one user in the given browser, and one of another user in Chromium. */
async function followRecipe(
  t: TestContext,
  first: AnyBrowser,
  nodes: Awaited<ReturnType<typeof startNode>>[],
  settled = async () => {},
) {
  await settled();
  const site = await startSite(t, nodes, 10);
  const users = [
    { user: 'ada', team: 'sales', count: 10, browser: first, expected: [...PRINTED] },
    { user: 'bö b+&', team: '7', count: 1, browser: await Browser.start(t), expected: [] as string[] },
  ];
  const tabs: (Awaited<ReturnType<typeof openTab>> & { expected: string[] })[] = [];
  for (const { user, team, count, browser, expected } of users) {
    for (let index = 0; index < count; index++) {
      const tab = await openTab(
        browser,
        index > 0 ? site.url : `${site.url}/login.php?${new URLSearchParams({ user, team })}`,
      );
      await tab.says('live');
      tabs.push({ ...tab, expected });
    }
  }
  const inAll = (run: (tab: (typeof tabs)[number]) => Promise<unknown>) => Promise.all(tabs.map(run));
  const check = () => inAll((tab) => tab.hasReceived(tab.expected));
  let sent = 0;
  const nextEvent = () => {
    const { user, team, expected } = users[++sent % 2]!;
    const [service, params] = sent % 4 < 2 ? ['inbox', { user }] : ['team', { team }];
    expected.push(`<b>${service} ${sent}`);
    return [service, params, { text: expected.at(-1) }];
  };
  const notify = (count: number) => site.notify(Array.from({ length: count }, nextEvent));

  await tabs[10]!.reload();
  await tabs[10]!.says('live');
  await site.runCommands();
  await check();
  await inAll((tab) => tab.reaches(`fetch('/login.php', { signal: AbortSignal.timeout(30000) }).then(({ ok }) => ok)`));

  for (const tab of [tabs[0]!, tabs[9]!, tabs[10]!]) {
    const isArriving = tab.shows(` ${sent + (tab === tabs[10] ? 1 : 2)}`);
    await Promise.all([notify(200), isArriving.then(() => tab.reload())]);
    await check();
  }

  // Three renewals outlast a token. Then the tokens expire, because the application cannot be reached.
  await inAll((tab) => tab.reaches('requests > 4'));
  await inAll((tab) => tab.read('window.isOffline = true'));
  await inAll((tab) => tab.says('disconnected'));
  await notify(40);
  await inAll((tab) => tab.read('window.isOffline = false'));
  await check();
  // No page has had a gap, so each has loaded its two channels only once.
  await inAll(async (tab) => assert.equal(await tab.read('loads'), '2'));

  // Each move of a stream is another gap, so the pages must not be connected while nodes leave or join.
  const isCluster = nodes.length > 1;
  await Promise.all(nodes.map(({ daemon }) => (isCluster ? daemon.kill() : daemon.stop())));
  await inAll((tab) => tab.read(`window.isOffline = ${isCluster}`));
  await inAll((tab) => tab.says('disconnected'));
  await assert.rejects(site.runCommands());
  await Promise.all(nodes.map(({ daemon }) => daemon.start()));
  await settled();
  await inAll((tab) => tab.read('window.isOffline = false'));
  await inAll((tab) => tab.says('live'));
  await inAll((tab) => tab.reaches('loads === 4'));
  // The failed command has stored its notification.
  users[0]!.expected.push(PRINTED[0]!);
  await notify(12);
  await check();

  const foreign = `import('/trunkline.js').then(async ({ connect }) => {
    const client = await connect('/trunkline', { token: (await (await fetch('/token.php')).json()).token });
    const refusal = (code, params) => client.subscribe(code, { params }).accepted().catch((error) => error.code);
    return [await refusal(1001, { user: 'ada' }), await refusal(1002, { team: 'sales' })].join();
  })`;
  assert.equal(await tabs[10]!.read(foreign), 'FORBIDDEN,FORBIDDEN');
  await tabs[9]!.read(`document.querySelector('a').click()`);
  for (const tab of tabs.slice(0, 10)) await tab.shows('logged out');
}

for (const [name, start] of [
  ['chromium', Browser.start],
  ['firefox', startFirefox],
] as const) {
  test(
    `ten tabs in ${name} get their own events across reloads and expired tokens, and a gap after a restart`,
    requires(...PROGRAMS, 'chromium', name),
    async (t) => {
      await followRecipe(t, await start(t), [await startNode(t)]);
    },
  );
}

test('a page that opens during an outage recovers', requires(...PROGRAMS, 'chromium'), async (t) => {
  const node = await startNode(t);
  const site = await startSite(t, [node]);
  await node.daemon.stop();
  const tab = await openTab(await Browser.start(t), `${site.url}/login.php?user=ada`);
  await tab.says('connecting');
  await tab.reaches(`document.readyState === 'complete'`);
  await node.daemon.start();
  await tab.says('live');
});

test('an EventSource renews its cookie, which expires with its token', requires(...PROGRAMS, 'chromium'), async (t) => {
  const node = await startNode(t, {}, { cookie: 'trunkline' });
  const site = await startSite(t, [node], 5, fileOf('nginx.conf').replace(/location ~ \S+/, 'location /services/'));
  site.write(
    'public/index.html',
    `<ul></ul><script type="module">
    import { followStream } from '/follow-stream.js';
    const user = 'ada';
    const listeners = { message: ({ text }) => document.querySelector('ul').append(text) };
    window.unfollow = ${blocksOf('examples/login/README.md')('js')}</script>`,
  );
  const browser = await Browser.start(t);
  const tab = await openTab(browser, `${site.url}/login.php?user=ada`);
  await site.runCommands();
  await tab.reaches('requests > 1');
  await site.notify([['inbox', { user: 'ada' }, { text: 'later' }]]);
  await tab.hasReceived([PRINTED[0]!, 'later']);

  const statusOf = (user: string) =>
    `fetch('/cookie.php').then(() => fetch('${site.url}/services/inbox/value?params.user=${user}', { credentials: 'include' }))
      .then(({ status }) => status, () => 'blocked')`;
  assert.deepEqual([await tab.read(statusOf('ada')), await tab.read(statusOf('bob'))], ['200', '403']);
  assert.equal(await (await browser.open(`${site.otherOrigin}/token.php`)).run(statusOf('ada')), 'blocked');
  await tab.read('unfollow()');
  const cookies = async () => JSON.stringify(await browser.call('Storage.getCookies'));
  await until(async () => !(await cookies()).includes('"trunkline"'), 'the cookie has expired', LIMIT);
});

test(
  'the recipe works with the backend on one node and the pages on another',
  requires(...PROGRAMS, 'chromium', 'nats-server'),
  async (t) => {
    await using nats = await NatsServer.start();
    await using observer = new TestMember(nats.url, 'observer');
    const nodes = await Promise.all(
      ['a', 'b'].map((node) => startNode(t, { cluster: { name: 'test', node, nats: [nats.url] } })),
    );
    const earlier = new Set<string>();
    const hasJoined = (node: string) => {
      const lease = observer.leases.get(node)?.lease;
      return lease?.share === FULL_SHARE && !earlier.has(lease.incarnation);
    };
    await followRecipe(t, await Browser.start(t), nodes, async () => {
      await until(() => hasJoined('a') && hasJoined('b'), 'both nodes own their streams', LIMIT);
      for (const { lease } of observer.leases.values()) earlier.add(lease.incarnation);
    });
  },
);
