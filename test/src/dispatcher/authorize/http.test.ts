import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { EventReader, SSE } from '../../support/event-reader.js';
import { until } from '../../support/wait.js';
import { ADA, BOB, Shop, userIn } from '../per-user/shop.js';
import { COUNT, INBOX, MEMBER, REPLY, REPORT, services } from './desk.js';

const bearer = (token: string) => ({ authorization: `Bearer ${token}` });
const urlOf = (code: number, verb: string) => `/services/${code}/${verb}?params.team=red`;

async function start(t: TestContext) {
  const shop = await Shop.start(t, services);
  const members = new Set(['ada', 'bob']);
  const decisions = new Set<() => void>();
  const serve = async () => {
    const provider = await shop.provider();
    provider.provide(MEMBER, (stream) => {
      const decide = () => void stream.respond(members.has(userIn(stream)));
      decisions.add(decide);
      decide();
      return () => void decisions.delete(decide);
    });
    return provider;
  };
  const remove = (user: string) => {
    members.delete(user);
    for (const decide of decisions) decide();
  };
  const post = (text: string) => shop.fetch('backend', urlOf(INBOX, 'publish'), JSON.stringify(text));
  const open = (token: string, more = {}) =>
    EventReader.open(t, shop.url(urlOf(INBOX, 'stream')), { ...SSE, ...bearer(token), ...more });
  return { shop, serve, remove, post, open };
}

test('a removed member gets no value, cached answer, ETag match or HEAD', async (t) => {
  const { shop, serve, remove } = await start(t);
  const provider = await serve();
  provider.provide(COUNT, ({ respond }) => void respond('secret'));
  provider.provideCall({ from: REPORT, to: REPLY }, () => 'secret');
  const { headers } = await fetch(shop.url(urlOf(COUNT, 'value')), { headers: bearer(BOB) });
  const statuses = (token: string) => {
    const json = { 'content-type': 'application/json' };
    const requests: [string, string, object?][] = [
      ['GET', urlOf(COUNT, 'value')],
      ['GET', urlOf(COUNT, 'value'), { 'if-none-match': headers.get('etag') }],
      ['HEAD', urlOf(COUNT, 'value')],
      ['HEAD', urlOf(COUNT, 'stream')],
      ['GET', `${urlOf(REPORT, 'value')}&final=true`],
      ['POST', urlOf(REPORT, 'request'), json],
      ['POST', urlOf(REPLY, 'request'), { ...json, 'idempotency-key': randomUUID() }],
    ];
    const send = async ([method, path, more]: (typeof requests)[number]) =>
      (await fetch(shop.url(path), { method, headers: { ...bearer(token), ...more } })).status;
    return Array.fromAsync(requests, send);
  };
  assert.deepEqual(await statuses(BOB), [200, 304, 200, 200, 200, 200, 200]);
  remove('bob');
  await until(async () => (await shop.fetch(BOB, urlOf(MEMBER, 'value'))) === 'false', 'the denial has arrived');
  assert.deepEqual(await statuses(BOB), Array(7).fill(403));
  assert.deepEqual(await statuses(ADA), [200, 304, 200, 200, 200, 200, 200]);
});

test('HEAD of an event stream fails if its authorizer does', async (t) => {
  const { shop } = await start(t);
  const provider = await shop.provider();
  provider.on('error', () => {});
  provider.provide(MEMBER, () => assert.fail('the database is down'));
  const response = await fetch(shop.url(urlOf(INBOX, 'stream')), {
    method: 'HEAD',
    headers: { ...SSE, ...bearer(BOB) },
  });
  assert.equal(response.status, 502);
});

test('an event stream disconnects while the authorizer is down, and resumes only for a member', async (t) => {
  const { serve, remove, post, open } = await start(t);
  const provider = await serve();
  const [ada, bob] = [await open(ADA), await open(BOB)];
  await post('one');
  const { lastId } = await ada.received('one');
  await bob.received('one');
  await provider.close();
  await until(() => [ada, bob].every(({ text }) => text.includes('"disconnected"')), 'both streams pause');
  remove('bob');
  await post('two');
  const resuming = [ADA, BOB].map((token) => open(token, { 'last-event-id': lastId }));
  await serve();
  const [resumed, refused] = await Promise.all(resuming);
  assert.deepEqual((await resumed!.received('two')).messages, ['"two"']);
  await until(() => refused!.text.includes('FORBIDDEN'), 'the removed member is refused');
  assert.doesNotMatch(bob.text + refused!.text, /two/);
});
