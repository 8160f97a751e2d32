import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Browser } from '../support/browser.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { ConsolePage } from './console-page.js';

const STREAMS = 100_000;

/** An SDK whose dispatcher has so many streams, and answers when the test says so. `changed` are the streams with news. */
const sdk = `
const open = new Set();
const rowOf = (line) => ({
  code: 1001, service: 'quotes', params: JSON.stringify({ line }), line, status: 'live', since: 0, reason: '',
  subscribers: 1, lanes: 1, upstreams: [], messagesIn: news.get(line) ?? 0, messagesOut: 0,
});
globalThis.news = new Map();
globalThis.questions = [];
const answerTo = ({ show, after, limit }) => {
  if (show !== 'streams') return show === 'me' ? { rights: [] } : { items: [], parts: [], total: 0 };
  const items = Array.from({ length: Math.min(limit, ${STREAMS} - after) }, (_, at) => rowOf(after + at + 1));
  return { items, total: ${STREAMS} };
};
const tell = ({ params, onMessage }) => {
  const text = JSON.stringify(answerTo(params));
  onMessage({ text: () => text, json: () => JSON.parse(text) });
};
globalThis.tellAll = (first, last, value) => {
  for (let line = first; line <= last; line++) news.set(line, value);
  for (const view of open) tell(view);
};
export const connect = async () => ({
  state: 'connected',
  on: () => {},
  subscribe(code, { params }, onMessage) {
    const view = { params, onMessage };
    open.add(view);
    if (params.show === 'streams') questions.push(params);
    queueMicrotask(() => tell(view));
    return { on: () => {}, unsubscribe: async () => void open.delete(view) };
  },
});`;

test('a list of 100,000 rows costs what is in sight, and an update what changed', requires('chromium'), async (t) => {
  const local = await InProcessDaemon.start(t, [], { http: '127.0.0.1:0' });
  const browser = await Browser.start(t);
  const page = await ConsolePage.open(browser, local.dispatcher.httpAddress!, '#/streams', { '/trunkline.js': sdk });
  await page.size(1280, 800);
  await page.shows(/Streams 100,000/);
  const rows = async () => Number(await page.run(`document.querySelectorAll('tbody tr').length`));
  await until(async () => (await rows()) > 20, 'there are rows');

  /** Calls of functions for an answer in which these streams have something else to say. */
  let value = 0;
  const costOf = (first: number, last: number) =>
    page.callsWhile(async () => {
      value++;
      await page.run(`tellAll(${first}, ${last}, ${value})`);
      const shown = `[...document.querySelectorAll('tbody tr')].filter((row) => / ${value}\\b/.test(row.innerText.replace(/\\s/g, ' '))).length`;
      if (last > 0) await until(async () => Number(await page.run(shown)) > 0, 'it is shown');
    });
  await costOf(1, 1);
  const [none, one, all] = [await costOf(0, 0), await costOf(1, 1), await costOf(1, 1000)];
  const told = JSON.stringify({ none, one, all, rows: await rows() });
  t.diagnostic(told);
  assert.ok((await rows()) <= 50, told);
  assert.ok(one < all / 4, told);
  assert.ok(all < 15_000, told);

  // a few rows further there is nothing to ask for, and far away there are no more rows than here
  const questions = async () => Number(await page.run('questions.length'));
  const before = await questions();
  await page.run(`document.querySelector('.scroller').scrollTo(0, 28 * 10)`);
  await until(async () => /"line":40\b/.test(await page.text()), 'others are in sight');
  assert.equal(await questions(), before);
  for (const place of [1_000_000, 28 * STREAMS]) {
    await page.run(`document.querySelector('.scroller').scrollTo(0, ${place})`);
    await until(
      async () => (await page.text()).includes(`"line":${Math.min(STREAMS, place / 28 + 10) | 0}`),
      'it is there',
    );
    assert.ok((await rows()) <= 50, told);
  }
  await page.checkFaults();
});
