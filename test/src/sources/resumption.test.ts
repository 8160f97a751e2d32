// Event IDs, snapshots and keepalives of feeds.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventParser } from '../../../dispatcher/dist/sources/process/feed/message-parser.js';
import { nodeTransport } from '../../../dispatcher/dist/sources/process/network/transport.js';
import { until } from '../support/wait.js';
import { observe, startApi, startSources, tableOf } from './harness.js';
import { SimulatedApi } from './simulated-api.js';

const headers = { 'content-type': 'text/event-stream' };
const eventsOf = (...ids: unknown[]) => ids.map((id) => `id: ${id}\ndata: {"id":"${id}"}\n\n`).join('');

/** Reads the responses of an event stream, after which the server answers 204. */
async function read(service: object, bodies: string[], budget = '100/1s') {
  const api = new SimulatedApi({ budget }, { stream: 'sse', ...service });
  api.answer = () => (bodies.length > 0 ? { headers, body: bodies.shift()! } : { status: 204 });
  const { events } = api.subscribe(1);
  for (let second = 0; second < 20; second++) {
    await api.run(1);
    await new Promise(setImmediate);
  }
  const hints = api.warnings.filter((warning) => /"resumes"/.test(Object(warning).advice));
  return { api, events, gaps: events.filter((event) => event === 'gap').length, hints: hints.length };
}

test('an event ID that repeats or counts backwards is a gap, unless the server is declared to resume', async () => {
  for (const [first, second, count] of [
    [eventsOf(8, 9, 10), eventsOf(2, 3), 1],
    [eventsOf('a', 'b'), eventsOf('a', 'b'), 1],
    [eventsOf(1), eventsOf(1), 1],
    [eventsOf(9, 9), eventsOf(10, 10), 0],
    [eventsOf('b'), `id: b\n\nid: b\ndata:\n\n${eventsOf('a')}`, 0],
  ] as const) {
    const { gaps, hints } = await read({}, [first, second]);
    assert.deepEqual([gaps, hints], [count, count], second);
    assert.equal((await read({ resumes: true }, [first, second])).gaps, 0);
  }
});

test('a server that does not resume gets no ID, and every reconnection is a gap', async () => {
  const { api, gaps } = await read({ resumes: false }, [eventsOf(1), eventsOf(2), eventsOf(3)]);
  assert.deepEqual([gaps, api.requests.some((request) => 'last-event-id' in request.headers)], [2, false]);
});

test('only a declaration makes a new snapshot remove rows', async (t) => {
  const api = await startApi(t, ({ url }, response) => {
    response.writeHead(200, headers);
    if (api.requests.filter((each) => each.url === url).length === 1) response.end(eventsOf(1, 2));
    else response.write(eventsOf(1));
  });
  const messages = { key: '/id', removed: { '/gone': true } };
  const lines = ['{"start":true}', '{"id":1}', 'ping', '{}', '{"id":2}', '{"start":true}', '{"id":1}'];
  const command = [process.execPath, '-e', 'console.log(process.env.TEXT); setInterval(Date, 1000)'];
  const marked = { snapshotStart: { '/start': true }, where: { '/start': { exists: false } } };
  const { client } = await startSources(t, { api: { http: api.url, budget: '100/1s' } }, [
    { code: 1, source: { name: 'api', path: '/1', stream: 'sse', messages } },
    { code: 2, source: { name: 'api', path: '/2', stream: 'sse', messages, resumes: false } },
    { code: 3, source: { command, env: { TEXT: lines.join('\n') }, ...messages, ...marked } },
  ]);
  const streams = [1, 2, 3].map((code) => observe(client, code));
  await until(() => streams.slice(1).every(({ texts }) => texts.includes('-2')), 'the row is removed');
  assert.deepEqual(
    streams.map((seen) => [Object.keys(tableOf(seen)).join(), seen.gaps]),
    [
      ['1,2', 1],
      ['1', 1],
      ['1', 1],
    ],
  );
});

test('keepalives and items that "where" excludes are neither data nor a loss', async () => {
  const messages = { key: '/id', where: { '/id': { not: 0 } } };
  const texts = ['', 'ping', '{}', ...Array(30).fill('{"id":0}'), '{"id":1}'];
  const bodies = { sse: texts.map((text) => `data: ${text}\n\n`).join(''), lines: texts.join('\n') };
  for (const [stream, body] of Object.entries(bodies))
    assert.equal((await read({ stream, messages }, [body])).events[0], '1={"id":1}');
});

test('without "messages", empty events and the words of keepalives are data', async () => {
  const { events } = await read({}, ['data:\n\ndata:  \n\n: comment\n\ndata: ping\n\n']);
  assert.deepEqual(events.slice(0, 3), ['', ' ', 'ping']);
});

test('the reason of an event stream names a 204 and a wait for the budget', async () => {
  assert.match((await read({}, [])).events.join(), /answered 204; .*"refuse"/);
  assert.match((await read({}, [eventsOf(1)], '2/1d')).events.at(-1)!, /waits for the budget/);
});

test('CR ends a line at once, and LF in the next chunk ends no second one', () => {
  const parser = eventParser(1000, () => {});
  const dataOf = (text: string) => parser.push(Buffer.from(text)).map(({ data }) => String(data));
  assert.deepEqual(['data: a\r\r', 'data: b\r', '\ndata: c\r\n\r', '\n'].map(dataOf), [['a'], [], ['b\nc'], []]);
});

test('an event ID outside Latin-1 is sent as UTF-8', async (t) => {
  const { headers: sent } = (await read({}, [eventsOf('é日')])).api.requests[1]!;
  const { url, requests } = await startApi(t, (_, response) => response.end());
  for (const body of [undefined, '{}']) {
    await nodeTransport(() => ({}))(
      { method: body ? 'POST' : 'GET', url, headers: sent, body },
      new AbortController().signal,
    );
    assert.equal(Buffer.from(String(requests.at(-1)!.headers['last-event-id']), 'latin1').toString(), 'é日');
  }
});
