import assert from 'node:assert/strict';
import { test } from 'node:test';
import { traceOf } from '../../../support/traces.js';
import { Site } from './site.js';

const trace = traceOf(1);

test('valid trace headers reach the handler, and do not affect the cache', async (t) => {
  const site = await Site.start(t, [{ code: 20 }, { code: 21, cache: '1m', deadline: '1h' }]);
  site.provider.provide({ from: 20, to: 21 }, (subscription) => subscription.trace ?? {});
  const seen = async (code: number, headers: Record<string, string>) =>
    JSON.parse((await site.post(`/services/${code}/request`, '{}', undefined, headers)).text);
  const { traceparent } = trace;
  assert.deepEqual(await seen(20, trace), trace);
  assert.deepEqual(await seen(20, { ...trace, traceparent: `${traceparent}, ${traceparent}` }), {});
  assert.deepEqual(await seen(20, { traceparent, tracestate: 'a'.repeat(5000) }), { traceparent });
  assert.deepEqual([await seen(21, trace), await seen(21, traceOf(2))], [trace, trace]);
  assert.deepEqual(JSON.parse((await site.get('/services/20/value', trace)).text), trace);
});

test('a preflight allows the trace headers', async (t) => {
  const site = await Site.start(t, [{ code: 1 }]);
  const headers = { origin: new URL(site.url).origin, 'access-control-request-method': 'POST' };
  const response = await fetch(`${site.url}/services/1/request`, { method: 'OPTIONS', headers });
  assert.match(response.headers.get('access-control-allow-headers')!, /traceparent, tracestate/);
});

test('a line of NDJSON carries a trace to a job', async (t) => {
  const site = await Site.start(t, [{ code: 40, kind: 'queue', storage: 'memory' }]);
  await site.post('/queues/40', JSON.stringify({ body: 7, attrs: trace }), 'application/x-ndjson');
  const client = await site.client();
  const attrs = await new Promise((resolve) => client.consume(40, { group: 'g' }, (job) => resolve({ ...job.attrs })));
  assert.deepEqual(attrs, trace);
});
