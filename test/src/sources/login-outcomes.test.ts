import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type SimulatedAnswer, SimulatedApi, type SimulatedRequest } from './simulated-api.js';
import { documentOf, SimulatedClients, sourceWith, TOKEN_URL } from './simulated-clients.js';

const renewing = (conditions: object) => [Object.fromEntries([...Object.entries(conditions), ['then', 'renew']])];
const HTML = { 'content-type': 'text/html' };
const LOGIN_PAGE = { headers: HTML, body: '<form>Sign in</form>' };
const redirect = (location: string, status = 302) => ({ status, headers: { location } });

/** A site whose login sets a new cookie each time. Only the newest session is valid, and none while `isWrong` is set. */
class Site {
  readonly api: SimulatedApi;
  isWrong = false;
  private session: string | undefined = undefined;

  constructor(
    { oauth, ...options }: { oauth?: object; errors?: object[] },
    answer: (request: SimulatedRequest, isValid: boolean) => SimulatedAnswer,
    service: object = { every: '1s' },
  ) {
    const login = { url: TOKEN_URL, token: 'set-cookie', ...oauth };
    this.api = new SimulatedApi({ budget: '100/1s', oauth: login, ...options }, service);
    this.api.answer = (request) => {
      if (request.path !== '/token') return answer(request, request.headers.cookie === this.session);
      const cookie = `sid=${this.logins}`;
      if (!this.isWrong) this.session = cookie;
      return { status: this.isWrong ? 200 : 302, headers: { 'set-cookie': cookie, 'x-session': cookie } };
    };
  }

  get logins(): number {
    return this.api.requests.filter(({ path }) => path === '/token').length;
  }

  expire(): void {
    this.session = undefined;
  }
}

const behindLoginPage =
  (status = 302) =>
  ({ path }: SimulatedRequest, isValid: boolean) =>
    path === '/signin' ? LOGIN_PAGE : isValid ? { body: '1' } : redirect('/signin', status);

test('a redirect to the login page does not end the wait after rejected sessions', async () => {
  for (const status of [301, 302, 303, 307, 308]) {
    const site = new Site({ errors: renewing({ headers: HTML }) }, behindLoginPage(status));
    site.isWrong = true;
    const { events } = site.api.subscribe(1);
    await site.api.run(290);
    assert.equal(site.logins, 2);
    assert.match(events.at(-1)!, /logins are paused for 300 s/);
  }
});

test('a short outage behind a redirect pauses no logins that have worked', async () => {
  for (const outage of [{ status: 401 }, LOGIN_PAGE]) {
    let isDown = false;
    const site = new Site({ errors: renewing({ headers: HTML }) }, ({ path }, isValid) =>
      path === '/1' ? redirect('/1/') : isDown ? outage : { status: isValid ? 200 : 401, body: '1' },
    );
    const { events } = site.api.subscribe(1);
    await site.api.run(5);
    isDown = true;
    await site.api.run(6);
    isDown = false;
    site.expire();
    await site.api.run(30);
    assert.equal(events.at(-1), 'live');
  }
});

test('a login page that no rule matches does not end the wait, and its reason names the session', async () => {
  for (const location of ['/signin', 'http://127.0.0.2/signin']) {
    const site = new Site({}, ({ path }) =>
      path === '/signin' ? LOGIN_PAGE : path === '/1' ? { status: 401 } : redirect(location),
    );
    site.api.subscribe(1);
    const { events } = site.api.subscribe(2);
    await site.api.run(290);
    assert.equal(site.logins, 2);
    assert.match(events.at(-1)!, /(not JSON|another origin); if an expired session .* "then": "renew"/);
  }
});

test('the reason for a response that is not JSON names its type and a module', async () => {
  const site = new Site({}, () => ({ headers: { 'content-type': 'text/plain; charset=utf-8' }, body: 'v4.5' }));
  const { events } = site.api.subscribe(1);
  await site.api.run(1);
  assert.match(events[0]!, /"module" to decode the content type "text\/plain; charset=utf-8"/);
});

test('after a redirect to the login page, the original request is repeated with the new session', async () => {
  const site = new Site({ errors: renewing({ headers: HTML }) }, behindLoginPage());
  const { events } = site.api.subscribe(1);
  for (let count = 1; count <= 4; count++) {
    await site.api.run(10);
    assert.equal(site.logins, count);
    site.expire();
  }
  assert.doesNotMatch(events.join(), /stale/);
});

test('a posted call is not repeated if the destination of its redirect rejects the session', async () => {
  const answer = ({ path }: SimulatedRequest, isValid: boolean) => {
    if (path === '/result') return isValid ? { body: '7' } : { status: 401 };
    site.expire();
    return redirect('/result', 303);
  };
  const site: Site = new Site({}, answer, { once: true, post: { pay: true } });
  const { events } = site.api.subscribe(1);
  await site.api.run(5);
  assert.deepEqual([site.api.timesOf(1).length, events[0]], [1, '7']);
});

const withForbiddenUrl = ({ path }: SimulatedRequest, isValid: boolean) => ({
  status: !isValid ? 401 : path === '/2' ? 403 : 200,
  body: '1',
});

for (const [how, options] of [
  ['three times', {}],
  ['by a rule', { errors: renewing({ status: 403 }) }],
] as const) {
  for (const oauth of [{ token: 'set-cookie' }, { token: 'x-session', send: { cookie: '{$token}' } }]) {
    test(`status 403 that rejects ${oauth.token} ${how} pauses logins after a change of the password`, async () => {
      const site = new Site({ ...options, oauth }, (_request, isValid) => ({ status: isValid ? 200 : 403, body: '1' }));
      site.api.subscribe(1);
      await site.api.run(5);
      site.isWrong = true;
      site.expire();
      await site.api.run(290);
      assert.equal(site.logins, 2);
    });
  }

  test(`status 403 that rejects declared logins ${how} backs off, but delays no other login`, async () => {
    const site = new Site({ ...options, oauth: { success: { status: 302 } } }, withForbiddenUrl);
    const forbidden = site.api.subscribe(2);
    await site.api.run(3600);
    assert.doesNotMatch(forbidden.events.join(), /paused/);
    assert.ok(site.logins > 3 && site.logins < 25, `${site.logins} logins`);
    forbidden.leave();
    site.expire();
    const { events } = site.api.subscribe(3);
    await site.api.run(2);
    assert.equal(events[0], '1');
  });
}

test('status 403 pauses logins unless their success is declared', async () => {
  for (const [oauth, isPaused] of [
    [{}, true],
    [{ success: { status: 302 } }, false],
  ] as const) {
    const site = new Site({ oauth }, withForbiddenUrl);
    const { events } = site.api.subscribe(2);
    await site.api.run(200);
    assert.equal(/paused/.test(events.join()), isPaused);
  }
});

test('a public URL does not end the wait after a login that lacks the declared success', async () => {
  const site = new Site({ oauth: { success: { status: 302 } } }, ({ path }, isValid) => ({
    status: isValid || path === '/2' ? 200 : 401,
    body: '1',
  }));
  const { events } = site.api.subscribe(1);
  site.api.subscribe(2);
  await site.api.run(5);
  site.isWrong = true;
  site.expire();
  await site.api.run(290);
  assert.equal(site.logins, 2);
  assert.match(events.at(-1)!, /answered 200, which does not match "oauth.success"; logins are paused/);
  site.isWrong = false;
  await site.api.run(20);
  assert.equal(events.at(-1), 'live');
});

/** Returns the headers of the first poll after a login, or the reason why there is none. */
async function afterLogin(oauth: object, login: SimulatedAnswer) {
  const api = new SimulatedApi({ budget: '100/1s', oauth: { url: TOKEN_URL, ...oauth } }, { every: '1m' });
  api.answer = ({ path }) => (path === '/1' ? { body: '1' } : login);
  const { events } = api.subscribe(1);
  await api.run(1);
  return { headers: api.requests.find(({ path }) => path === '/1')?.headers, reason: events[0]! };
}

test('a login must meet every declared condition', async () => {
  const success = {
    status: [200, 201],
    headers: { 'X-Login': 'ok' },
    has: '/user',
    when: { '/locked': { not: true } },
  };
  const oauth = { token: 'x-id', success };
  const good = { status: 201, headers: { 'x-id': 'abc', 'x-login': 'ok' }, body: '{"user":"ann"}' };
  assert.equal((await afterLogin(oauth, good)).headers?.authorization, 'Bearer abc');
  const flaws = [{ status: 202 }, { headers: { 'x-id': 'abc' } }, { body: '{}' }, { body: '{"user":1,"locked":true}' }];
  for (const flaw of flaws) assert.match((await afterLogin(oauth, { ...good, ...flaw })).reason, /does not match/);
  const negated = { token: 'x-id', success: { when: success.when } };
  assert.match((await afterLogin(negated, { ...good, body: LOGIN_PAGE.body })).reason, /does not match/);
  assert.match((await afterLogin(negated, { ...good, status: 401 })).reason, /answered 401/);
  assert.match((await afterLogin(oauth, { ...good, headers: { 'x-login': 'ok' } })).reason, /without "x-id"/);
  assert.throws(() => sourceWith({ oauth: { url: TOKEN_URL, success: {} } }), /set "status", "headers"/);
});

test('a token that comes with status 409 is used and renewed once that status is declared', async () => {
  const oauth = { url: TOKEN_URL, token: 'x-id', send: { 'x-id': '{$token}' } };
  let id = 'first';
  const conflict = () => ({ status: 409, headers: { 'x-id': id } });
  assert.match((await afterLogin(oauth, conflict())).reason, /409 with "x-id"; .* set "oauth.success.status"/);
  const options = { oauth: { ...oauth, success: { status: 409 } }, errors: renewing({ status: 409 }) };
  const api = new SimulatedApi({ budget: '100/1s', ...options }, { every: '1s' });
  api.answer = ({ headers }) => (headers['x-id'] === id ? { body: `"${id}"` } : conflict());
  const { events } = api.subscribe(1);
  for (id of ['first', 'second', 'third']) await api.run(5);
  assert.deepEqual(
    events.filter((event) => event !== 'loaded'),
    ['"first"', '"second"', '"third"'],
  );
});

test('deleting a cookie affects only its domain and path', async () => {
  const oauth = { url: 'http://127.0.0.1/auth/login', token: 'set-cookie' };
  for (const [cookies, expected] of [
    [['sid=1; Path=/', 'sid=; Path=/old; Max-Age=0'], 'sid=1'],
    [['sid=1; Path=/', 'sid=deleted; Max-Age=0'], 'sid=1'],
    [['sid=1; Path=/', 'sid=; Path=/; Domain=old.example'], 'sid=1'],
    [['sid=1; Path=/', 'sid=2; Path=/auth', 'sid=; path=/auth'], 'sid=1'],
    [['sid=1; Path=/', 'sid=2; Path=/auth', 'sid=3; Path=/'], 'sid=3'],
    [['a=1', 'sid=1', 'sid=; Path=/auth'], 'a=1'],
    [['a=1', 'sid=1; Path=/', 'sid=; PATH = /; Domain=127.0.0.1'], 'a=1'],
  ] as const) {
    const { headers } = await afterLogin(oauth, { headers: { 'set-cookie': cookies.join('\n') } });
    assert.equal(headers?.cookie, expected, cookies.join());
  }
});

test('a feed logs in at once whenever a session has reached its short lifetime', async () => {
  const clients = new SimulatedClients();
  clients.answer = () => ({ id: `session-${clients.forms.length}` });
  const errors = renewing({ has: '/error' });
  const renewals = async (oauth: object) => {
    const client = clients.open({ oauth: { url: TOKEN_URL, token: '/id', ...oauth }, errors });
    const verdicts = [];
    for (let count = 0; count < 3; count++) {
      const request = await clients.prepare(client);
      client.upgraded(request);
      await clients.pass(20);
      verdicts.push(client.judgeMessage(request, documentOf({ error: 'expired' }))!.hasNewToken);
    }
    return verdicts;
  };
  assert.deepEqual(await renewals({ expiresIn: '20s' }), [true, true, true]);
  const advice: unknown[] = [];
  Object.assign(clients.context, { trace: (step: string, text: string) => step === 'warning' && advice.push(text) });
  assert.deepEqual(await renewals({}), [true, false, false]);
  assert.match(advice.join(), /set "oauth.expiresIn"/);
});
