import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { adminFetch } from '../support/admin-token.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';

const BATCH = 500;

/** Calls distinct codes of one range, half of which refuse, and checks that the metrics gain no series. */
export async function callManyCodes(t: TestContext, count: number): Promise<void> {
  const local = await InProcessDaemon.start(t, [{ code: `1-${count}`, name: 'range' }], { http: '127.0.0.1:0' });
  await using provider = await connectProvider(local.address, quiet);
  await using client = await connect(local.address, quiet);
  provider.provide({ from: 1, to: count }, (request) => {
    if (request.code % 2 === 0) request.respond('ok', { final: true });
    else request.refuse('REFUSED', `no item ${request.code}`);
  });
  const call = (first: number) =>
    Promise.allSettled(Array.from({ length: BATCH }, (_, index) => client.request(first + index)));
  const scrape = async () => (await (await adminFetch(`${local.dispatcher.httpAddress}/metrics`)).text()).split('\n');
  await call(1);
  const before = await scrape();
  for (let first = 1 + BATCH; first <= count; first += BATCH) await call(first);
  const after = await scrape();
  assert.equal(after.length, before.length);
  for (const labels of ['outcome="answered"', 'outcome="failed",code="REFUSED"'])
    assert.ok(after.includes(`trunkline_request_outcomes_total{service="range",${labels}} ${count / 2}`), labels);
}
