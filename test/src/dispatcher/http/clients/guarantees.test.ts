import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../../support/wait.js';
import { Site } from './site.js';

const NDJSON = { accept: 'application/x-ndjson' };
const linesOf = (text: string) =>
  text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));

test('a request fails with 503 if a gap follows the last response', async (t) => {
  const site = await Site.start(t, [{ code: 20 }]);
  site.provider.provide(20, (run) => void (run.respond('progress') && run.gap() && run.end()));
  const { status, text } = await site.post('/services/20/request', '1');
  assert.equal(status, 503);
  assert.match(text, /the answer is incomplete/);
});

for (const verb of ['request', 'value']) {
  test(`a ${verb} that joins after the last response starts a new stream`, async (t) => {
    const site = await Site.start(t, [{ code: 1 }]);
    const first = await site.open('/services/1/stream?params=1');
    const run = await site.source();
    run.respond('first');
    await site.arrived(1, 1);
    const call = verb === 'value' ? site.get('/services/1/value?params=1') : site.post('/services/1/request', '1');
    await until(() => site.local.dispatcher.registry.service(1)!.subscribers === 2, 'the call has joined');
    run.end();
    await first.closed();
    (await site.source(1)).respond('second', { final: true });
    assert.equal((await call).text, 'second');
  });
}

test('a stream with an incomplete answer ends with an error that is not resumed', async (t) => {
  const site = await Site.start(t, [{ code: 20, cache: '1m', deadline: '1h' }]);
  site.provider.provide(20, (run) => void (run.respond('1') && run.gap() && run.respond('3', { final: true })));
  const { event, code, retryable, id } = linesOf((await site.get('/services/20/stream', NDJSON)).text).at(-1);
  assert.deepEqual({ event, code, retryable, id }, { event: 'end', code: 'SESSION_LOST', retryable: true, id: 'end' });
});

test('with removals=true, a value that leaves the filter is a removed event', async (t) => {
  const site = await Site.start(t, [{ code: 20, keep: 'lastPerKey' }]);
  site.provider.provide(20, (run) => {
    for (const open of [true, false]) run.respond({ open }, { key: 'a' });
    run.end();
  });
  const { text } = await site.get('/services/20/stream?filter=body.open&removals=true', {
    accept: 'text/event-stream',
  });
  assert.match(text, /data: \{"open":true\}\n\n.*event: removed\ndata: \{"key":"a"\}/s);
  assert.equal((await site.get('/services/20/stream?removals=yes')).status, 400);
});
