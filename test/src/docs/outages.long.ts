// Runs the manual's configurations, shell and PHP examples, and examples/sources, against systems that are down.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { apis } from '../sources/catalogue/apis.js';
import { feeds } from '../sources/catalogue/feeds.js';
import { formats } from '../sources/catalogue/formats.js';
import { CATALOGUE, eventually, readEntry, receives, testEntries, type Vendor } from '../sources/catalogue/vendor.js';
import { observe, startSources } from '../sources/harness.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { binary } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { freePort } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import {
  codeBlocks,
  ERROR_REPLIES,
  exampleAt,
  failingApi,
  OUTAGES,
  pollingOften,
  withOutage,
} from './failing-system.js';
import { read } from './repository.js';

const run = promisify(execFile);
const examplesOf = (pages: string[], pattern: RegExp) =>
  pages.flatMap((page) =>
    codeBlocks(page).flatMap((code, index) => (pattern.test(code) ? [{ page, code, index }] : [])),
  );

interface Service {
  readonly code: number;
  readonly source?: object;
  readonly params?: { properties: Record<string, { enum: string[] }> };
}

for (const outage of OUTAGES) {
  test(`the manual's sources are stale while their API ${outage}, and recover`, { concurrency: 3 }, async (t) => {
    const examples = examplesOf(['README.md', 'docs/sources.md', 'docs/tutorial.md'], /"sources":/);
    const tests = examples.map(({ page, code, index }) =>
      t.test(`${page}, block ${index}`, async (t) => {
        const answers: Record<string, object> = {
          '/token': { access_token: 'granted-token', token_type: 'Bearer' },
          '/graphql': { data: { orders: { nodes: [{ id: 1 }], pageInfo: { hasNextPage: false } } } },
        };
        const ticker = { channel: 'ticker', data: [{ symbol: 'BTC/USD' }] };
        const api = await failingApi(
          t,
          outage,
          ({ url }, response) => {
            if (url === '/alarms')
              response.writeHead(200, { 'content-type': 'text/event-stream' }).write('data: {"name":"a"}\n\n');
            else
              response.setHeader('content-type', 'application/json').end(JSON.stringify(answers[url!] ?? [{ id: 1 }]));
          },
          ticker,
        );
        const text = pollingOften(exampleAt(api.port, page, code)).replaceAll(
          /\$\{\w+(?::-(.*?))?\}/g,
          (_, value) => value || 'secret',
        );
        const { sources, services } = JSON.parse(text.startsWith('{') ? text : `{${text}}`);
        const { client } = await startSources(t, sources, services);
        const streams = (services as Service[])
          .filter(({ source }) => source)
          .map(({ code, params }) =>
            observe(
              client,
              code,
              params &&
                Object.fromEntries(Object.entries(params.properties).map(([name, each]) => [name, each.enum[0]])),
            ),
          );
        await eventually(() => streams.every(({ state, end }) => state === 'stale' || end), 'the outage is reported');
        for (const { texts, end } of streams) assert.deepEqual([texts, end], [[], undefined]);
        await api.recover();
        await eventually(
          () => streams.every(({ state, texts }) => state === 'live' && texts.length > 0),
          'the streams are live',
        );
      }),
    );
    await Promise.all(tests);
  });

  test(`the catalogue's entries are stale while their vendor ${outage}, and recover`, {
    ...requires('catalogue-packages'),
    concurrency: true,
  }, (t) => {
    // The entry's own check allows no stale phase.
    const openai = (): Vendor => ({
      ...apis.openai!(),
      check: (watch) => receives(watch('openai-answer', { prompt: 'Say "hello"' }), 'Hel', 'l'),
    });
    const vendors: Record<string, () => Vendor> = { ...apis, ...feeds, ...formats, openai };
    // A POST that has reached its server is not sent again, as the next test shows.
    if (outage === 'answers with an error') delete vendors.openai;
    return testEntries(t, vendors, CATALOGUE, outage);
  });

  if (outage === 'answers with an error')
    test(
      'the OpenAI entry does not repeat a request that has failed with status 500',
      requires('catalogue-packages'),
      (t) => {
        let requests = 0;
        const openai = (): Vendor => ({
          http({ response }) {
            requests++;
            response.writeHead(500).end();
          },
          async check(watch) {
            const answer = watch('openai-answer', { prompt: 'Say "hello"' });
            await eventually(() => answer.end !== undefined, 'the call has ended');
            assert.match(answer.end!, /^OUTCOME_UNKNOWN: openai: the source answered 500/);
            assert.equal(requests, 1);
          },
        });
        return testEntries(t, { openai });
      },
    );

  for (const [name, needs, params] of [
    ['psql', 'postgresql', { customer: 'ann' }],
    ['mosquitto', 'mosquitto-clients', { line: 7 }],
    ['redis', 'redis-cli', { channel: 'alerts' }],
  ] as const) {
    test(`the ${name} commands are stale while their server ${outage}`, requires(needs), async (t) => {
      const server = createServer((socket) =>
        socket.on('error', () => {}).on('data', () => socket.write(ERROR_REPLIES[name])),
      );
      const { port } = await withOutage(t, server, outage);
      const { services } = await readEntry(CATALOGUE, name, {
        DATABASE_URL: `postgres://test@127.0.0.1:${port}/test?sslmode=disable`,
        REDIS_URL: `redis://127.0.0.1:${port}`,
        MQTT_HOST: '127.0.0.1',
        MQTT_PORT: `${port}`,
      });
      if (name === 'mosquitto') {
        const source = JSON.parse(exampleAt(port, 'docs/sources.md', '"mosquitto_sub"'));
        source.command.push('-h', '127.0.0.1', '-p', `${port}`);
        services.push({ code: 1, name: 'manual', ...{ source } });
      }
      const { client } = await startSources(t, {}, services);
      const streams = services.map((service) =>
        observe(client, service.code, 'params' in service ? params : undefined),
      );
      await eventually(() => streams.every(({ state, end }) => state === 'stale' || end), 'the outage is reported');
      for (const { texts, end } of streams) assert.deepEqual([texts, end], [[], undefined]);
    });
  }

  test(`the curl commands for scripts fail if the server ${outage}`, requires('curl', 'bash'), async (t) => {
    const { port } = await failingApi(t, outage, () => {});
    for (const { page, code } of examplesOf(['docs/http.md', 'docs/push.md', 'docs/cluster-reference.md'], /^curl/)) {
      for (const command of exampleAt(port, page, code)
        .split(/^(?=curl)/m)
        .filter((each) => !each.startsWith('curl -N')))
        await assert.rejects(
          run('bash', ['-c', command.replace('curl', 'curl --retry-delay 1')]),
          { code: outage === OUTAGES[0] ? 7 : 22 },
          command,
        );
    }
  });

  test(`the PHP function notify throws if the server ${outage}`, requires('php'), async (t) => {
    const { port } = await failingApi(t, outage, () => {});
    const code = read('examples/notifications/trunkline.php').replace(':7480', `:${port}`).replace('<?php', '');
    const call = `try { notify('inbox', ['user' => 'ada'], []); } catch (Exception $e) { echo $e->getMessage(); }`;
    const { stdout } = await run('php', ['-r', `${code} ${call}`], { cwd: temporaryFolder(t) });
    assert.match(stdout, /the event was not accepted$/);
  });

  test(`the backup pipeline keeps the previous file if the dispatcher ${outage}`, requires('bash'), async (t) => {
    const cwd = temporaryFolder(t);
    const file = join(cwd, 'queues.backup.gz');
    const script = `trunkline() { "${process.execPath}" "${binary}" "$@"; }\n${exampleAt(0, 'docs/backup.md', '| gzip')}`;
    const backUp = (address: string) =>
      run('bash', ['-c', script], { cwd, env: { ...process.env, TRUNKLINE_DISPATCHER: address } });
    const working = await InProcessDaemon.start(t, [], { dataDirectory: 'data' });
    await backUp(working.address);
    const previous = readFileSync(file);
    // A dispatcher without a store refuses the backup.
    const address =
      outage === OUTAGES[0] ? `tcp://127.0.0.1:${await freePort()}` : (await InProcessDaemon.start(t, [])).address;
    await assert.rejects(backUp(address));
    assert.ok(readFileSync(file).equals(previous));
  });
}
