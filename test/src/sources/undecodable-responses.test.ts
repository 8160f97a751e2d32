// The rules on status and headers also apply if a module's `decode` throws.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Hooks } from '../../../dispatcher/dist/sources/process/hooks.js';
import { SourceError } from '../../../dispatcher/dist/sources/process/source.js';
import { type SimulatedAnswer, SimulatedApi } from './simulated-api.js';

const PAGE = { headers: { 'content-type': 'text/html' }, body: '<html>' };
const FAILURE = 'the hook "decode" failed: no header';
const ruleTo = (action: string) => JSON.parse(`[{"headers":{"content-type":"text/html"},"then":"${action}"}]`);

/** A source whose module decodes only JSON. */
function apiWith(source: object, answer: () => SimulatedAnswer, service = {}): SimulatedApi {
  const api = new SimulatedApi({ budget: '100/1s', ...source }, { every: '10s', ...service });
  const hooks = new Hooks(api.source.client.context);
  const decode = hooks.decode.bind(hooks);
  hooks.decode = (bytes, info) => {
    const document = decode(bytes, info);
    if (document === undefined) throw new SourceError(FAILURE);
    return document;
  };
  api.source.client.hooks = async () => hooks;
  api.answer = ({ path }) =>
    path === '/token' ? { body: `{"access_token":"token-${api.requests.length}"}` } : answer();
  return api;
}

async function eventsOf(api: SimulatedApi, seconds = 1): Promise<string[]> {
  const { events } = api.subscribe(1);
  await api.run(seconds);
  return events;
}

test('a rule renews the session after a login page that the module cannot decode', async () => {
  const answers = [{ body: '1' }, PAGE, { body: '2' }];
  const api = apiWith({ errors: ruleTo('renew'), oauth: { url: 'http://127.0.0.1/token' } }, () => answers.shift()!);
  assert.deepEqual(await eventsOf(api, 15), ['1', '2']);
  assert.equal(api.requests.filter(({ path }) => path === '/token').length, 2);
});

/** A site with logins. Its `page` replaces the data, and its `loginPage` the answer to a login. */
function siteWithLogins() {
  const api = apiWith({ errors: ruleTo('renew'), oauth: { url: 'http://127.0.0.1/token', token: '/id' } }, () => PAGE);
  const site = { api, logins: 0, session: '', page: undefined as object | undefined, hasLoginPage: false };
  api.answer = ({ path, headers }) => {
    if (path !== '/token')
      return site.page ?? { status: headers.authorization === site.session ? 200 : 401, body: '1' };
    site.logins++;
    if (site.hasLoginPage) return PAGE;
    site.session = `Bearer session-${site.logins}`;
    return { body: `{"id":"session-${site.logins}"}` };
  };
  return site;
}

for (const hasLoginPage of [false, true]) {
  for (const endsSessions of [false, true]) {
    const title = `${hasLoginPage ? 'also replaces the login' : 'replaces the data'} and ${endsSessions ? 'ends' : 'keeps'} the sessions`;
    test(`a source returns with the next poll after a maintenance page that ${title}`, async () => {
      const site = siteWithLogins();
      const events = await eventsOf(site.api);
      Object.assign(site, { page: PAGE, hasLoginPage });
      await site.api.run(35);
      assert.equal(site.logins, 2);
      Object.assign(site, { page: undefined, hasLoginPage: false }, endsSessions && { session: '' });
      await site.api.run(60);
      assert.deepEqual([events.at(-1), site.logins], ['live', endsSessions ? 3 : 2]);
    });
  }

  test(`a lasting page repeats a ${hasLoginPage ? 'refused' : 'useless'} login only after refusalWait`, async () => {
    const site = siteWithLogins();
    const events = await eventsOf(site.api);
    Object.assign(site, { page: PAGE, hasLoginPage });
    await site.api.run(290);
    assert.equal(site.logins, 2);
    assert.equal(/no access token/.test(events.at(-1)!), hasLoginPage);
    await site.api.run(400);
    assert.equal(site.logins, 3);
  });
}

test('the exception of the module makes a stream stale, even if a rule accepts or refuses the response', async () => {
  for (const source of [{}, { errors: ruleTo('refuse') }])
    assert.deepEqual(await eventsOf(apiWith(source, () => PAGE)), [`stale: api: ${FAILURE}`]);
  assert.deepEqual(await eventsOf(apiWith({ errors: ruleTo('data') }, () => PAGE)), [
    `stale: api: the source answered 200, but ${FAILURE}`,
  ]);
});

test('the rate limit headers of a response apply although the module cannot decode it', async () => {
  const api = apiWith({}, () => ({ body: '<html>', headers: { ratelimit: 'limit=10, remaining=0, reset=100' } }));
  await eventsOf(api, 90);
  assert.equal(api.requests.length, 1);
});

test('a body that is declared empty does not reach the module', async () => {
  const api = apiWith({}, () => ({ body: '\n' }), { each: '/*', key: '/id', emptyBody: 'empty' });
  assert.deepEqual(await eventsOf(api), ['loaded']);
});
