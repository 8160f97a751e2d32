// Mocks of the HTTP APIs in the catalogue that need configuration alone.
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { decodeJwt, decodeProtectedHeader } from 'jose';
import { type Call, eventually, holds, receives, reports, secret, type Vendor } from './vendor.js';

const SSE = { 'content-type': 'text/event-stream' };
const event = (data: unknown) => `data: ${JSON.stringify(data)}\n\n`;
const byId = (...ids: string[]) => Object.fromEntries(ids.map((id) => [id, { id }]));

function grantToken({ method, body }: Call, prefix: string, more = {}) {
  const client = { client_id: secret(`${prefix}_CLIENT_ID`), client_secret: secret(`${prefix}_CLIENT_SECRET`) };
  const form = Object.fromEntries(new URLSearchParams(body));
  assert.deepEqual([method, form], ['POST', { grant_type: 'client_credentials', ...client, ...more }]);
  return { access_token: 'granted-token', token_type: 'Bearer', expires_in: 1800 };
}

export const apis: Record<string, () => Vendor> = {
  gocardless: () => ({
    http({ path, body, headers }) {
      if (path === '/api/v2/token/new/') {
        assert.deepEqual(JSON.parse(body), { secret_id: 'gocardless-secret-id', secret_key: 'gocardless-secret-key' });
        return { access: 'session', access_expires: 86_400 };
      }
      assert.deepEqual(
        [path, headers.authorization],
        ['/api/v2/accounts/gocardless-account/balances/', 'Bearer session'],
      );
      return { balances: [{ balanceType: 'expected' }] };
    },
    check: (watch) => receives(watch('gocardless-balances'), [{ balanceType: 'expected' }]),
  }),

  github: () => ({
    http({ path, query, headers, body, origin, response }) {
      assert.equal(headers.authorization, 'Bearer github-token');
      if (path === '/repos/nodejs/node/releases/latest') return { tag_name: 'v1' };
      if (path === '/graphql') {
        return JSON.parse(body).variables.repo === 'node'
          ? { data: { repository: { stargazerCount: 7 } } }
          : { data: { repository: null }, errors: [{ type: 'NOT_FOUND', message: 'no such repository' }] };
      }
      if (path === '/repositories/1/issues' && query.page === '2') return [{ number: 1 }];
      assert.equal(path, '/repos/nodejs/node/issues');
      response.setHeader('link', `<${origin}/repositories/1/issues?per_page=100&page=2>; rel="next"`);
      return [{ number: 3 }, { number: 2, pull_request: { url: '' } }];
    },
    check: (watch) =>
      Promise.all([
        receives(watch('github-release', { repo: 'node' }), { tag_name: 'v1' }),
        holds(watch('github-issues', { repo: 'node' }), { 1: { number: 1 }, 3: { number: 3 } }),
        receives(watch('github-stars', { repo: 'node' }), 7),
        reports(watch('github-stars', { repo: 'undici' }), 'no such repository'),
      ]),
  }),

  prometheus: () => ({
    http({ path, query }) {
      assert.deepEqual([path, query], ['/api/v1/query', { query: 'up' }]);
      const result = ['a', 'b'].map((instance, at) => ({ metric: { job: 'j', instance }, value: [1.5, `${at}`] }));
      return { status: 'success', data: { resultType: 'vector', result } };
    },
    check: (watch) =>
      holds(watch('prometheus-query', { query: 'up' }), {
        '{"instance":"a","job":"j"}': '0',
        '{"instance":"b","job":"j"}': '1',
      }),
  }),

  coingecko: () => ({
    http({ path, query, headers }) {
      assert.deepEqual([path, headers['x-cg-demo-api-key']], ['/api/v3/simple/price', 'coingecko-key']);
      const known = query.ids!.split(',').filter((coin) => coin !== 'unknown');
      return Object.fromEntries(known.map((coin) => [coin, { [query.vs_currencies!]: coin.length }]));
    },
    check: (watch) =>
      Promise.all([
        receives(watch('coingecko-price', { coin: 'bitcoin' }), { usd: 7 }),
        receives(watch('coingecko-price', { coin: 'ethereum' }), { usd: 8 }),
        reports(watch('coingecko-price', { coin: 'unknown' }), 'no item for this key'),
      ]),
  }),

  'alpha-vantage': () => ({
    http({ path, query }) {
      assert.deepEqual(
        [path, query],
        ['/query', { function: 'GLOBAL_QUOTE', symbol: 'IBM', apikey: 'alpha-vantage-key' }],
      );
      return { 'Global Quote': { '05. price': '1.50' } };
    },
    check: (watch) => receives(watch('alpha-vantage-quote', { symbol: 'IBM' }), { '05. price': '1.50' }),
  }),

  'google-sheets': () => ({
    http({ path, headers, body, origin }) {
      if (path !== '/token') {
        const expected = ['/v4/spreadsheets/google-spreadsheet/values/Rota!A1%3AD50', 'Bearer granted-token'];
        assert.deepEqual([path, headers.authorization], expected);
        return { values: [['Ann']] };
      }
      const { grant_type: grant, assertion } = Object.fromEntries(new URLSearchParams(body));
      const { iss, aud, scope } = decodeJwt(assertion!);
      assert.deepEqual(
        [grant, decodeProtectedHeader(assertion!).kid, iss, aud],
        ['urn:ietf:params:oauth:grant-type:jwt-bearer', 'key-1', 'robot@example.com', `${origin}/token`],
      );
      assert.equal(scope, 'https://www.googleapis.com/auth/spreadsheets.readonly');
      return { access_token: 'granted-token', token_type: 'Bearer', expires_in: 3599 };
    },
    check: (watch) => receives(watch('google-sheets-range', { range: 'Rota!A1:D50' }), { values: [['Ann']] }),
  }),

  opensky: () => ({
    http(call) {
      if (call.path.endsWith('/openid-connect/token')) return grantToken(call, 'OPENSKY');
      assert.deepEqual([call.path, call.headers.authorization], ['/api/states/all', 'Bearer granted-token']);
      assert.deepEqual(Object.keys(call.query), ['lamin', 'lomin', 'lamax', 'lomax']);
      return { time: 1, states: [['4b1805', 'SWR1', null]] };
    },
    check: (watch) => holds(watch('opensky-states'), { '4b1805': ['4b1805', 'SWR1', null] }),
  }),

  'microsoft-graph': () => ({
    http(call) {
      const { path, query, origin, headers } = call;
      if (path === '/graph-tenant/oauth2/v2.0/token')
        return grantToken(call, 'GRAPH', { scope: 'https://graph.microsoft.com/.default' });
      assert.deepEqual(
        [path, headers.authorization],
        ['/v1.0/users/atrium%40example.com/calendarView', 'Bearer granted-token'],
      );
      if (query.$skip === '1') return { value: [{ id: 'b' }] };
      assert.equal(Date.parse(query.endDateTime!) - Date.parse(query.startDateTime!), 7 * 86_400_000);
      assert.ok(Date.parse(query.startDateTime!) > Date.parse('2025-01-01'));
      return { '@odata.nextLink': `${origin}${path}?%24top=100&%24skip=1`, value: [{ id: 'a' }] };
    },
    check: (watch) => holds(watch('graph-events', { room: 'atrium@example.com' }), byId('a', 'b')),
  }),

  shopify() {
    let requests = 0;
    return {
      http({ path, headers, body }) {
        assert.match(path, /^\/admin\/api\/\d{4}-\d\d\/graphql\.json$/);
        assert.equal(headers['x-shopify-access-token'], 'shopify-token');
        if (++requests === 2) return { errors: [{ message: 'Throttled', extensions: { code: 'THROTTLED' } }] };
        const id = JSON.parse(body).variables.after === 'after-a' ? 'b' : 'a';
        return {
          data: { orders: { nodes: [{ id }], pageInfo: { endCursor: `after-${id}`, hasNextPage: id === 'a' } } },
        };
      },
      async check(watch) {
        const orders = watch('shopify-orders');
        await Promise.all([reports(orders, 'rate limited'), holds(orders, byId('a', 'b'))]);
      },
    };
  },

  stripe: () => ({
    http({ path, query, headers }) {
      assert.deepEqual([path, headers.authorization], ['/v1/invoices', 'Bearer stripe-key']);
      assert.ok([undefined, 'in_2'].includes(query.starting_after));
      const ids = query.starting_after === undefined ? ['in_3', 'in_2'] : ['in_1'];
      return { object: 'list', has_more: ids.length > 1, data: ids.map((id) => ({ id })) };
    },
    check: (watch) => holds(watch('stripe-invoices'), byId('in_1', 'in_2', 'in_3')),
  }),

  jira: () => ({
    http({ path, query, headers }) {
      assert.deepEqual([path, headers.authorization], ['/rest/api/3/issue/OPS-1/comment', 'Basic jira-login']);
      const startAt = Number(query.startAt);
      assert.ok(startAt < 3);
      // The server lowers the page size.
      const comments = ['a', 'b', 'c'].slice(startAt, startAt + 2).map((id) => ({ id }));
      return { startAt, maxResults: 2, total: 3, comments };
    },
    check: (watch) => holds(watch('jira-comments', { issue: 'OPS-1' }), byId('a', 'b', 'c')),
  }),

  wikimedia() {
    const position = '[{"topic":"changes","partition":0,"offset":2}]';
    const change = (domain: string, title: string) => ({ meta: { domain }, title });
    const [first, second] = [change('en.wikipedia.org', 'A'), change('en.wikipedia.org', 'B')];
    return {
      http({ path, headers, response }) {
        assert.deepEqual([path, headers['user-agent']], ['/v2/stream/recentchange', 'trunkline (wikimedia-contact)']);
        response.writeHead(200, SSE).write(':ok\n\n');
        if (headers['last-event-id'] === position) response.write(event(second));
        else response.end(`${event(change('canary', 'C'))}event: message\nid: ${position}\n${event(first)}`);
      },
      async check(watch) {
        const changes = watch('wikimedia-changes', { domain: 'en.wikipedia.org' });
        await receives(changes, first, second);
        assert.equal(changes.gaps, 0);
      },
    };
  },

  kubernetes() {
    const pod = (name: string) => ({ kind: 'Pod', metadata: { name } });
    const line = (type: string, object: object) => `${JSON.stringify({ type, object })}\n`;
    let names = ['a', 'b', 'c'];
    let watcher: ServerResponse;
    return {
      isSecure: true,
      http({ path, query, headers, response }) {
        assert.deepEqual(
          [path, query.watch, headers.authorization],
          ['/api/v1/namespaces/default/pods', 'true', 'Bearer kubernetes-token'],
        );
        watcher = response;
        response.write(names.map((name) => line('ADDED', pod(name))).join(''));
      },
      async check(watch) {
        const pods = watch('kubernetes-pods', { namespace: 'default' });
        await holds(pods, { a: pod('a'), b: pod('b'), c: pod('c') });
        watcher.write(line('DELETED', pod('a')));
        await holds(pods, { b: pod('b'), c: pod('c') });
        names = ['c'];
        watcher.end(line('ERROR', { kind: 'Status', code: 410, message: 'the version is too old' }));
        await Promise.all([reports(pods, 'the version is too old'), holds(pods, { c: pod('c') })]);
      },
    };
  },

  openai() {
    const chunk = (delta: object) => event({ choices: [{ index: 0, delta }] });
    let answer: ServerResponse;
    return {
      http({ path, headers, body, response }) {
        const { stream, messages } = JSON.parse(body);
        assert.deepEqual(
          [path, headers.authorization, stream],
          ['/v1/chat/completions', 'Bearer openai-api-key', true],
        );
        response
          .writeHead(200, SSE)
          .write(chunk({ role: 'assistant' }) + chunk({ content: 'Hel' }) + chunk({ content: 'l' }));
        if (messages[0].content === 'Say "hello"') answer = response;
        else response.end(event({ error: { message: 'the model has failed' } }));
      },
      async check(watch) {
        const early = watch('openai-answer', { prompt: 'Say "hello"' });
        await receives(early, 'Hel', 'l');
        const late = watch('openai-answer', { prompt: 'Say "hello"' });
        await receives(late, 'Hel', 'l');
        answer.end(`${chunk({ content: 'o' })}${chunk({})}data: [DONE]\n\n`);
        await receives(late, 'Hel', 'l', 'o');
        await eventually(() => early.end !== undefined, 'the answer is complete');
        assert.deepEqual([early.gaps, early.reasons], [0, []]);
        await reports(
          watch('openai-answer', { prompt: 'Fail' }),
          'REFUSED: openai: the source reported: the model has',
        );
      },
    };
  },
};
