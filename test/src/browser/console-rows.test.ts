import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Browser } from '../support/browser.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { ConsolePage } from './console-page.js';

const STREAMS = 100_000;

/**
 * A fake SDK that simulates 100,000 streams. The test triggers updates with `tellAll`, which changes a range of rows.
 */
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
export const connectProvider = undefined;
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

test(
  'a list of 100,000 rows renders only the visible rows and re-renders only changed rows',
  requires('chromium'),
  async (t) => {
    const local = await InProcessDaemon.start(t, [], { http: '127.0.0.1:0' });
    const browser = await Browser.start(t);
    const page = await ConsolePage.open(browser, local.dispatcher.httpAddress!, '#/streams', { '/trunkline.js': sdk });
    await page.size(1280, 800);
    await page.shows(/Streams 100,000/);
    const rows = async () => Number(await page.run(`document.querySelectorAll('tbody tr').length`));
    await until(async () => (await rows()) > 20, 'rows are rendered');

    /** Changes with every update. `costOf` counts the function calls for an update of a range of rows. */
    let value = 0;
    const costOf = (first: number, last: number) =>
      page.callsWhile(async () => {
        value++;
        await page.run(`tellAll(${first}, ${last}, ${value})`);
        const shown = `[...document.querySelectorAll('tbody tr')].filter((row) => / ${value}\\b/.test(row.innerText.replace(/\\s/g, ' '))).length`;
        if (last > 0) await until(async () => Number(await page.run(shown)) > 0, 'the update is shown');
      });
    await costOf(1, 1);
    const [none, one, all] = [await costOf(0, 0), await costOf(1, 1), await costOf(1, 1000)];
    const report = JSON.stringify({ none, one, all, rows: await rows() });
    t.diagnostic(report);
    assert.ok((await rows()) <= 50, report);
    assert.ok(one < all / 4, report);
    assert.ok(all < 15_000, report);

    // Scrolling a few rows needs no request, and scrolling far does not increase the number of rendered rows.
    const questions = async () => Number(await page.run('questions.length'));
    const before = await questions();
    await page.run(`document.querySelector('.scroller').scrollTo(0, 32 * 10)`);
    await until(async () => /"line":36\b/.test(await page.text()), 'the next rows are visible');
    assert.equal(await questions(), before);
    for (const place of [1_000_000, 32 * STREAMS]) {
      await page.run(`document.querySelector('.scroller').scrollTo(0, ${place})`);
      await until(
        async () => (await page.text()).includes(`"line":${Math.min(STREAMS, place / 32 + 10) | 0}`),
        'the target row is visible',
      );
      assert.ok((await rows()) <= 50, report);
    }
    await page.checkFaults();
  },
);
