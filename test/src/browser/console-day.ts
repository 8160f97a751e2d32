import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { Browser } from '../support/browser.js';
import { startConsoleDaemon } from '../support/console-daemon.js';
import { until } from '../support/wait.js';
import { ConsolePage } from './console-page.js';

/**
 * A replacement SDK that fast-forwards time in the page. Live views are polled without delay, and each polling round
 * counts as one second.
 */
const lapse = `
import { connect as connectAsEver } from '/trunkline.js?whole';
export * from '/trunkline.js?whole';

const begun = Date.now();
globalThis.seconds = 0;
globalThis.answers = 0;
Date.now = () => begun + seconds * 1000;

export async function connect(...args) {
  const client = await connectAsEver(...args);
  const subscribe = client.subscribe.bind(client);
  const views = new Set();
  client.subscribe = (code, options, onMessage) => {
    if (code !== 0) return subscribe(code, options, onMessage);
    const { every, rates, ...params } = options.params;
    const view = { params, period: Number.parseInt(every, 10), onMessage, due: 0 };
    views.add(view);
    return { on: () => {}, unsubscribe: async () => void views.delete(view) };
  };
  const ask = async (view) => {
    view.due = seconds + view.period;
    const answer = await client.request(0, { params: view.params }).catch(() => {});
    if (answer === undefined || !views.has(view)) return;
    answers++;
    view.onMessage(answer);
  };
  const waiters = new Map();
  globalThis.after = (count) => new Promise((resolve) => waiters.set(seconds + count, resolve));
  const pass = async () => {
    for (;;) {
      await Promise.all([...views].filter(({ due }) => due <= seconds).map(ask));
      seconds++;
      waiters.get(seconds)?.();
      waiters.delete(seconds);
    }
  };
  void pass();
  return client;
}`;

const views = [
  '#/services',
  '#/service?from=1001&to=1001',
  '#/streams',
  `#/stream?code=1001&params=${encodeURIComponent('{"symbol":"ACME"}')}`,
  '#/sessions',
  '#/providers',
  '#/queues',
  '#/queue?code=4001',
  '#/events',
  '#/try',
  '#/audit',
  '#/configuration',
  '#/',
];

/** Maximum time spent on each page, in simulated seconds. */
const MAX_LOOK = 100;

/**
 * Cycles through the console's pages for a simulated duration, and asserts that memory, DOM nodes and listeners do not
 * grow.
 */
export async function assertSteadyPage(t: TestContext, seconds: number): Promise<void> {
  const { origin } = await startConsoleDaemon(t);
  const page = await ConsolePage.open(await Browser.start(t), origin, '', { '/trunkline.js': lapse });
  await until(async () => (await page.run('typeof after')) === 'function', 'the page is connected');
  const now = async () => (await page.run('seconds')) as number;
  const look = Math.min(MAX_LOOK, Math.ceil(seconds / views.length));
  const round = async () => {
    for (const view of views) {
      await page.go(view);
      if (view.startsWith('#/stream?')) await page.press('Watch');
      // Wait inside the page, because the browser retains every expression evaluated by polling from the test.
      await page.run(`after(${look}).then(() => {})`);
    }
  };
  // Warm up for one round, so that every page has been loaded once.
  await round();
  const before = await page.held();
  for (const end = (await now()) + seconds; (await now()) < end;) await round();
  const after = await page.held();
  const report = JSON.stringify({ seconds, before, after });
  t.diagnostic(report);
  assert.ok(after.bytes - before.bytes < 300_000, report);
  assert.ok(after.nodes - before.nodes < 500, report);
  assert.ok(after.listeners - before.listeners < 50, report);
  assert.ok(((await page.run('answers')) as number) > seconds, 'the live views were updated throughout the test');
  await page.checkFaults();
}
