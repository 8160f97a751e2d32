// Event IDs, snapshots and keepalives of feeds.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventParser } from '../../../dispatcher/dist/sources/process/feed/message-parser.js';
import { nodeTransport } from '../../../dispatcher/dist/sources/process/network/transport.js';
import { until } from '../support/wait.js';
import { observe, startApi, startSources, tableOf } from './harness.js';
import { type SimulatedAnswer, SimulatedApi } from './simulated-api.js';

const headers = { 'content-type': 'text/event-stream' };
const eventsOf = (...ids: unknown[]) => ids.map((id) => `id: ${id}\ndata: {"id":"${id}"}\n\n`).join('');

/** Reads the responses of an event stream, after which the server answers 204. */
async function read(service: object, bodies: (string | SimulatedAnswer)[], budget = '100/1s') {
  const api = new SimulatedApi({ budget }, { stream: 'sse', ...service });
  api.answer = () => {
    const body = bodies.shift() ?? { status: 204 };
    return typeof body === 'string' ? { headers, body } : body;
  };
  const { events } = api.subscribe(1);
  for (let second = 0; second < 20; second++) {
    await api.run(1);
    await new Promise(setImmediate);
  }
  return { api, events, gaps: events.filter((event) => event === 'gap').length };
}

test('a response that ends inside an event is a failure', () => {
  const end = (tail: string) => {
    const parser = eventParser(1000, () => {});
    return [...parser.push(Buffer.from(`data: 1\n\n${tail}`)), ...parser.end()].map(({ data }) => String(data));
  };
  for (const tail of ['da', 'data: {"a', 'data: 2\n', 'data: 2\r', 'event: result\n'])
    assert.throws(() => end(tail), /ended inside an event/, tail);
  for (const tail of ['', '\n', ' ', ': bye', 'retry: 5\n']) assert.deepEqual(end(tail), ['1']);
  assert.deepEqual(end('data: 2\r\r'), ['1', '2']);
});

test('a reconnection sends the event ID, and is a gap unless the server is declared to resume', async () => {
  for (const [service, count] of [
    [{}, 1],
    [{ resumes: true }, 0],
  ] as const) {
    const { api, gaps } = await read(service, [eventsOf(1, 2), eventsOf(5)]);
    assert.deepEqual([gaps, api.requests[1]!.headers['last-event-id']], [count, '2']);
  }
});

test('an ID counts without an event, but not before its block is complete', async () => {
  for (const [tail, id] of [
    ['id: 7\n\n', '7'],
    ['id: 7\n', '1'],
    ['id\n\n', undefined],
  ]) {
    const { api, events } = await read({ resumes: true }, [eventsOf(1) + tail]);
    assert.equal(api.requests[1]!.headers['last-event-id'], id, tail);
    assert.equal(events.filter((event) => event.includes('{"id"')).length, 1);
  }
});

test('an event that ends in a bare CR is delivered without a further byte', () => {
  assert.equal(String(eventParser(1000, () => {}).push(Buffer.from('data: 1\r\r'))[0]?.data), '1');
});

test('a table sends its event ID only to a server that is declared to resume', async () => {
  for (const messages of [{ key: '/id' }, { key: '/id', removed: { '/gone': true } }]) {
    for (const resumes of [undefined, true]) {
      const { api } = await read({ messages, resumes }, [eventsOf(1, 2), eventsOf(5)]);
      assert.equal(api.requests[1]!.headers['last-event-id'], resumes && '2');
    }
  }
});

test('a response that states that it is not the stream is data only by a rule', async () => {
  for (const [stream, status, type, problem] of [
    ['lines', 200, 'text/html; charset=utf-8', 'the response is an HTML page'],
    ['lines', 202, 'application/json', 'the source answered 202'],
    ['lines', 206, 'application/x-ndjson', 'the source answered 206'],
    ['sse', 200, 'text/plain', 'the response is not an event stream'],
    ['sse', 202, 'text/event-stream', 'the source answered 202'],
  ] as const) {
    const answer = { status, headers: { 'content-type': type }, body: stream === 'sse' ? 'data: 5\n\n' : '5\n' };
    const firstOf = async (service: object) => (await read({ stream, ...service }, [answer])).events[0]!;
    assert.match(await firstOf({}), new RegExp(`^stale: api: ${problem}; .*"then": "data"`));
    assert.equal(await firstOf({ errors: [JSON.parse(`{"status":${status},"then":"data"}`)] }), '5');
    if (status === 202) assert.equal(await firstOf({ once: true }), '5');
  }
});

test('a server that does not resume gets no ID, and every reconnection is a gap', async () => {
  const { api, gaps } = await read({ resumes: false }, [eventsOf(1), eventsOf(2), eventsOf(3)]);
  assert.deepEqual([gaps, api.requests.some((request) => 'last-event-id' in request.headers)], [2, false]);
});

test('a new response or a declared start replaces the rows of a table', async (t) => {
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
  await until(() => streams.every(({ texts }) => texts.includes('-2')), 'the row is removed');
  assert.deepEqual(
    streams.map((seen) => [Object.keys(tableOf(seen)).join(), seen.gaps]),
    [
      ['1', 1],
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

test('events are read wherever the chunks end, with LF or CRLF', () => {
  const text = 'id: 4\ndata: a\n\n: comment\r\nid: 6\r\ndata: b\r\ndata: c\r\n\r\n\ndata: d\n\n';
  for (let size = 1; size <= text.length; size++) {
    const parser = eventParser(1000, () => {});
    const chunks = text.match(new RegExp(`[^]{1,${size}}`, 'g'))!;
    const messages = chunks.flatMap((chunk) => parser.push(Buffer.from(chunk)));
    assert.equal(messages.map(({ id = '', data }) => `${id}${data}`).join(), '4a,6b\nc,d', `chunks of ${size}`);
  }
});

test('an event ID is sent as UTF-8', async (t) => {
  const { headers: sent } = (await read({}, [eventsOf('é')])).api.requests[1]!;
  const { url, requests } = await startApi(t, (_, response) => response.end());
  for (const body of [undefined, '{}']) {
    await nodeTransport(() => ({}))(
      { method: body ? 'POST' : 'GET', url, headers: sent, body },
      new AbortController().signal,
    );
    assert.equal(Buffer.from(String(requests.at(-1)!.headers['last-event-id']), 'latin1').toString(), 'é');
  }
});
