import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/publisher';
import { createElement } from 'react';
import { renderToString } from 'react-dom/server';
import { call, defineContract, table } from 'trunkline/contract';
import { TrunklineProvider, useCall, useClient, useTable } from 'trunkline/contract/react';
import { z } from 'zod';
import { Browser } from '../support/browser.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { startSite } from './react-site.js';

/** A page whose `show(provider, props, ...components)` renders the named components below one of the two providers. */
const probe = `
import { StrictMode } from 'react';
import { flushSync } from 'react-dom';
import { createRoot } from 'react-dom/client';
import { call, defineContract, value } from 'trunkline/contract';
import * as typed from 'trunkline/contract/react';
import { connect } from 'trunkline/contract/subscriber';
import * as plain from 'trunkline/react';
import { Client } from 'trunkline/subscriber';
import { z } from 'zod';

const contract = defineContract({
  price: value(1, { body: z.number() }),
  quote: call(2, { body: z.number() }),
  unserved: call(3, { body: z.number(), deadline: '2m' }),
});
const failure = ({ error }) => error?.message ?? 'loading';
const components = {
  Typed() {
    globalThis.caller = typed.useClient();
    return <p>typed {typed.useValue(contract.price).value} {typed.useCall(contract.quote).value}</p>;
  },
  Plain() {
    globalThis.client = plain.useClient();
    return <p>plain {plain.useValue(1).value} {String(client instanceof Client)}</p>;
  },
  Default: () => <p>{failure(typed.useCall(contract.unserved))}</p>,
  Explicit: () => <p>{failure(typed.useCall(contract.unserved, undefined, { timeoutMs: 20 }))}</p>,
};
const main = document.body.appendChild(document.createElement('main'));
let root = createRoot(main);
Object.assign(globalThis, {
  contract,
  connect,
  show(provider, props, ...names) {
    const { TrunklineProvider } = { typed, plain }[provider];
    const children = names.map((name) => [name, components[name]]).map(([name, Each]) => <Each key={name} />);
    flushSync(() => root.render(<StrictMode><TrunklineProvider {...props}>{children}</TrunklineProvider></StrictMode>));
  },
  reset() {
    root.unmount();
    root = createRoot(main);
  },
});`;

test("on the server, a contract's hooks are loading or show their initial data, and nothing connects", (t) => {
  const { rows, quote } = defineContract({
    rows: table(1, { body: z.number() }),
    quote: call(2, { body: z.number() }),
  });
  const dial = t.mock.fn(() => assert.fail('connected'));
  const transport = { dial, listen: dial, close: async () => {} };
  const Page = () => `${useTable(rows).status} ${useCall(quote, undefined, { initialData: 7 }).value} ${useClient()}`;
  const html = renderToString(createElement(TrunklineProvider, { transport }, createElement(Page)));
  assert.deepEqual([html, dial.mock.callCount()], ['loading 7 undefined', 0]);
});

test("a contract's hooks", requires('chromium'), async (t) => {
  const [browser, { origin, target }] = await Promise.all([Browser.start(t), startSite(t, [probe])]);
  const services = [
    { code: 1, keep: 'last' },
    { code: '2-3', serves: 'calls', deadline: '30s' },
    { code: 4, kind: 'queue', storage: 'memory' },
  ] as const;
  const local = await InProcessDaemon.start(t, [...services], {
    listen: ['tcp://127.0.0.1:0', { address: 'ws://127.0.0.1:0', origins: [origin] }],
  });
  target.port = Number(new URL(local.dispatcher.addresses[1]!).port);
  const provider = await connect(local.address, quiet);
  t.after(() => provider.close());
  provider.provide(1, (stream) => {
    stream.respond(7);
    return () => {};
  });
  provider.provideCall(2, () => 8);

  const page = await browser.open(`${origin}/0`);
  await until(async () => (await page.run('typeof show')) === 'function', 'the page has loaded');
  const text = () => page.run(`[...document.querySelectorAll('p')].map((each) => each.textContent).join()`);
  const shows = (wanted: string) => until(async () => (await text()) === wanted, wanted);
  t.afterEach(async () => {
    await page.run('reset()');
    await until(() => target.open === 0, 'the connection has closed');
    target.connections = 0;
  });

  for (const kind of ['typed', 'plain']) {
    await t.test(`share one connection with the plain hooks below the ${kind} provider`, async () => {
      await page.run(`show('${kind}', {}, 'Typed', 'Plain')`);
      await shows('typed 7 8,plain 7 true');
      assert.equal(await page.run('caller.request(contract.quote).then((answer) => answer.json())'), 8);
      assert.equal(target.connections, 1);
    });
  }

  await t.test('keep their session when a later component uses the complete client', async () => {
    await page.run(`show('typed', {}, 'Typed')`);
    await shows('typed 7 8');
    await page.run(`show('typed', {}, 'Typed', 'Plain')`);
    await shows('typed 7 8,plain 7 true');
    await provider.publish(4, 'job');
    assert.equal(await page.run('client.queues.list().catch(({ code }) => code)'), 'FORBIDDEN');
    const consumed = `new Promise((resolve) => client.consume(4, { group: 'page' }, (job) => resolve(job.text())))`;
    assert.equal(await page.run(consumed), 'job');
    await page.run('client.send(128, 1)');
    assert.equal(target.connections, 1);
  });

  for (const given of ['own', 'own.plain']) {
    await t.test(`use the client ${given} of the application, and leave it open`, async () => {
      await page.run(`connect('/trunkline').then((opened) => void (globalThis.own = opened))`);
      await page.run(`show('typed', { client: ${given} }, 'Typed', 'Plain')`);
      await shows('typed 7 8,plain 7 true');
      await page.run('reset()');
      assert.deepEqual(await page.run('[client === own.plain, own.state]'), [true, 'connected']);
      assert.equal(target.connections, 1);
      await page.run('own.close()');
    });
  }

  await t.test("derive a call's timeout from its deadline, unless it has a timeout of its own", async () => {
    await page.run(`connect('/trunkline').then((opened) => {
      Object.assign(globalThis, { own: opened, timeouts: new Set() });
      const request = own.plain.request.bind(own.plain);
      own.plain.request = (code, options) => (timeouts.add(options.timeoutMs), request(code, options));
    })`);
    await page.run(`show('typed', { client: own }, 'Default', 'Explicit')`);
    await until(async () => /^loading,.*\b20 ms/.test(String(await text())), 'the second call has timed out');
    assert.deepEqual(await page.run('[...timeouts]'), [125_000, 20]);
    await page.run('own.close()');
  });
});
