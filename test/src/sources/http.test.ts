import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { until } from '../support/wait.js';
import { observe, POLL_INTERVAL, startApi, startSources, stringParams } from './harness.js';

const byName = (more: object = {}) => ({
  code: 1,
  params: stringParams('name'),
  source: { name: 'api', path: '/{name}', every: POLL_INTERVAL, ...more },
});

test('a whole response keeps its text, and a list becomes keyed changes with exact integers', async (t) => {
  let body = '\uFEFF[{"id":9007199254740993,"price":1.10},{"id":2,"price":5}]';
  const api = await startApi(t, (_, response) =>
    response.writeHead(200, { 'content-encoding': 'gzip' }).end(gzipSync(body)),
  );
  const sources = { api: { http: `${api.url}/v1/?a=1`, query: { key: 'x&y' }, budget: '1000/1s' } };
  const { client } = await startSources(t, sources, [byName(), { ...byName({ each: '/*', key: '/id' }), code: 2 }]);
  const [whole, items] = [observe(client, 1, { name: 'a b/c' }), observe(client, 2, { name: 'a b/c' })];
  await until(() => whole.texts.length === 1 && items.texts.length === 2, 'the first values have arrived');
  assert.equal(api.requests[0]!.url, '/v1/a%20b%2Fc?a=1&key=x%26y');
  assert.equal(whole.texts[0], body.slice(1));
  body = '[{"id":9007199254740993,"price":1.10},{"id":3,"price":6}]';
  await until(() => items.texts.length === 4, 'the changes have arrived');
  const kept = ['9007199254740993={"id":9007199254740993,"price":1.10}', '3={"id":3,"price":6}'];
  assert.deepEqual(items.texts, [kept[0], '2={"id":2,"price":5}', '-2', kept[1]]);

  body = '{"error":"try later"}';
  await until(() => items.state === 'stale', 'the list is stale');
  assert.deepEqual(items.reasons, ['api: the response reports an error instead of a list at /*']);
  const late = observe(client, 2, { name: 'a b/c' });
  await until(() => late.texts.length === 2, 'a late subscriber has the last items');
  assert.deepEqual(late.texts, kept);
});

test('a broken response makes only its own stream stale, until the source recovers', async (t) => {
  let isBroken = true;
  const other = await startApi(t, (_, response) => response.end('0'));
  const api = await startApi(t, ({ url, socket }, response) => {
    if (!isBroken || url === '/good') response.end('1');
    else if (url === '/html') response.end('<html>');
    else if (url === '/huge') response.end(JSON.stringify('x'.repeat(300_000)));
    else if (url === '/large') response.end(JSON.stringify('x'.repeat(150_000)));
    else if (url === '/reset') socket.destroy();
    else if (url === '/endless') response.write('[');
    else if (url === '/away') response.writeHead(302, { location: other.url }).end();
    else if (url === '/loop') response.writeHead(302, { location: '/loop' }).end();
    else if (url === '/moved') response.writeHead(301, { location: '/good' }).end();
    else response.writeHead(Number(url!.slice(1))).end('details');
  });
  const sources = { api: { http: api.url, budget: '1000/1s', concurrency: 20, timeout: '2s', maxBody: 200_000 } };
  const { client } = await startSources(t, sources, [byName({ every: '20ms' })], { session: { maxMessage: 100_000 } });
  const expected = {
    html: /^api: the response is not JSON$/,
    huge: /^api: the response exceeds 200000 bytes$/,
    large: /^a value of the source cannot be delivered: the message is \d+ bytes/,
    reset: /^api: no response/,
    endless: /^api: no response within 2 s$/,
    away: /^api: the source redirected to another origin$/,
    loop: /^api: more than 3 redirects$/,
    401: /^api: the source answered 401$/,
    503: /^api: the source answered 503$/,
  };
  const streams = Object.entries(expected).map(([name, reason]) => ({ reason, seen: observe(client, 1, { name }) }));
  const [moved, missing, dots] = ['moved', '404', '..'].map((name) => observe(client, 1, { name }));
  for (const { reason, seen } of streams)
    await until(() => seen.reasons.some((text) => reason.test(text)), `${reason}`);
  assert.deepEqual(moved!.texts, ['1']);
  assert.equal(missing!.end, 'REFUSED: api: the source answered 404');
  assert.match(dots!.end!, /^PARAMS_INVALID/);
  assert.equal(other.requests.length, 0);
  isBroken = false;
  const hasRecovered = () => streams.every(({ seen }) => seen.state === 'live' && seen.texts.join() === '1');
  await until(hasRecovered, 'all streams are live', 30_000);
});
