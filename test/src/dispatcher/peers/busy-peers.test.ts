import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

const service = { code: 100, name: 's100', providers: 'dynamic' };
const session = { heartbeat: '1s', patience: '30s' };

test('a briefly unresponsive provider keeps its session, and its late responses are delivered', async () => {
  const made = await MemoryDispatcher.start([service], { session });
  const provider = await made.provider(100);
  const client = await made.peer();
  client.request(100, 1, { params: 'first' });
  await made.settle();
  const [request] = provider.take('REQUEST');
  provider.link.pause();
  await made.advance(20_000);
  provider.take();
  client.request(100, 2, { params: 'second' });
  await made.settle();
  assert.deepEqual(provider.take('REQUEST'), []);
  provider.respond(request!, 'done', { final: true });
  await made.settle();
  provider.link.resume();
  await made.settle();
  assert.deepEqual(
    client.take('RESPONSE').map(({ body }) => body),
    ['done'],
  );
  assert.equal(provider.take('REQUEST').length, 1);
  assert.equal(provider.closed, undefined);
});

test('streams fail over from an unresponsive provider, also to a provider that connects later', async () => {
  for (const later of [false, true]) {
    const made = await MemoryDispatcher.start([service], { session });
    const silent = await made.provider(100);
    const others = later ? [] : [await made.provider(100)];
    const client = await made.peer();
    client.request(100, 1);
    await made.settle();
    silent.answer(silent.take('REQUEST')[0]!);
    await made.settle();
    silent.link.pause();
    await made.advance(10_000);
    if (later) others.push(await made.provider(100));
    assert.ok(others[0]!.take('REQUEST').length > 0);
    assert.equal(silent.take('CANCEL').length, 1);
  }
});

test('an unanswered request fails over from an unresponsive provider only after a delay', async () => {
  const made = await MemoryDispatcher.start([service], { session: { heartbeat: '1s', patience: '60s' } });
  const silent = await made.provider(100);
  const other = await made.provider(100);
  const client = await made.peer();
  client.request(100, 1);
  await made.settle();
  const [request] = silent.take('REQUEST');
  silent.link.pause();
  await made.advance(19_000);
  assert.deepEqual([silent.take('REQUEST').length, other.take('REQUEST').length], [1, 0]);
  await made.advance(2000);
  assert.equal(other.take('REQUEST').length, 1);
  silent.respond(request!, 'late', { final: true });
  silent.link.resume();
  await made.settle();
  assert.deepEqual(client.take('RESPONSE'), []);
  assert.equal(silent.closed, undefined);
});

test('an unresponsive subscriber is disconnected sooner if it blocks a provider', async () => {
  for (const [overflow, left] of [
    ['block', 1],
    ['dropOldest', 2],
  ] as const) {
    const made = await MemoryDispatcher.start([{ ...service, overflow: [overflow] }], { session });
    const provider = await made.provider(100);
    const client = await made.peer();
    client.request(100, 1);
    await made.settle();
    const [request] = provider.take('REQUEST');
    provider.answer(request!);
    client.link.pause();
    await made.advance(7000);
    provider.respond(request!, 'waits');
    await made.advance(2500);
    assert.equal(made.sessions.length, 2);
    await made.advance(3000);
    assert.equal(made.sessions.length, left, overflow);
  }
});

test('an unresponsive subscriber receives its backlog when it recovers, and is disconnected after the timeout', async () => {
  const made = await MemoryDispatcher.start([service], { session });
  const provider = await made.provider(100);
  const client = await made.peer();
  client.request(100, 1);
  await made.settle();
  const [request] = provider.take('REQUEST');
  provider.answer(request!);
  client.link.pause();
  await made.advance(10_000);
  provider.respond(request!, 'meanwhile');
  await made.settle();
  assert.deepEqual(client.take('RESPONSE'), []);
  client.link.resume();
  await made.settle();
  assert.equal(client.take('RESPONSE').length, 1);
  client.link.pause();
  await made.advance(29_000);
  assert.equal(made.sessions.length, 2);
  await made.advance(2000);
  assert.equal(made.sessions.length, 1);
});
