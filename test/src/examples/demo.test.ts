import assert from 'node:assert/strict';
import { once } from 'node:events';
import { appendFileSync, mkdirSync, readdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { ConsolePage } from '../browser/console-page.js';
import { Browser } from '../support/browser.js';
import { startDaemon, temporaryFolder } from '../support/cli-daemon.js';
import { repository, runScript, trunkline } from '../support/command.js';
import { EventReader } from '../support/event-reader.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const silent = { debug() {}, info() {}, warn() {}, error() {} };
const demo = (script: string) => join(repository, 'examples', 'demo', script);

/** Returns the shipped demo configuration, adjusted for use in a temporary directory. */
function demoConfiguration(): object {
  const configuration = JSON.parse(readFileSync(join(repository, 'config', 'demo.json'), 'utf8')) as object;
  // The data directory is relative to the configuration file, so concurrent tests do not share it.
  return {
    ...configuration,
    $schema: join(repository, 'config', 'schema', 'trunkline.schema.json'),
    dataDirectory: 'data',
  };
}

/** Returns the IDs of all processes whose command line contains `text`. */
function processesNaming(text: string): string[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .filter((pid) => {
      try {
        return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(text);
      } catch {
        return false;
      }
    });
}

async function writeDemoFile(context: TestContext, more: object = {}): Promise<string> {
  const file = join(temporaryFolder(context), 'demo.json');
  writeFileSync(file, JSON.stringify({ ...demoConfiguration(), listen: ['tcp://127.0.0.1:0'], ...more }));
  return file;
}

test(
  'the demo shows its streams, exits after --seconds and leaves no processes behind',
  requires('linux'),
  async (context) => {
    const file = await writeDemoFile(context);
    const running = runScript(context, [demo('main.mjs'), '--seconds', '2', '--config', file]);
    await running.until(() => /^dispatcher at tcp/.test(running.out), 'the demo prints its address');
    const address = /^dispatcher at (\S+)/.exec(running.out)![1]!;
    const sub = trunkline(context, ['sub', '2003', '--params', '{"intervalMs":500}', '--count', '1', '--json'], {
      env: { TRUNKLINE_DISPATCHER: address },
    });
    assert.equal(await sub.exited, 0, sub.err);
    assert.equal(typeof (sub.objects.at(-1)!.attrs as { load1: unknown }).load1, 'number');
    assert.equal(await running.exited, 0, running.err);
    assert.equal(running.complaints, '');

    const last = running.out.slice(running.out.lastIndexOf('\ncode '));
    const rows = last.trim().split('\n').slice(1);
    const found = rows.map((row) => /^(\d+) .*\} +(\d+) +(\d+) +(\d+) +(\d+) +(\d+) +(\w+)$/.exec(row)!.slice(1));
    const shape = found.map(([code, subscribers, lanes, upstreams, , , state]) => [
      code,
      subscribers,
      lanes,
      upstreams,
      state,
    ]);
    shape.sort();
    assert.deepEqual(shape, [
      ['2001', '3', '3', '1', 'live'],
      ['2002', '2', '1', '1', 'live'],
      ['2003', '1', '1', '1', 'live'],
      ['2004', '1', '1', '1', 'live'],
      ['2005', '1', '1', '1', 'live'],
      ['2005', '1', '1', '1', 'live'],
      ['2101', '2', '1', '1', 'live'],
      ['2201', '20', '1', '1', 'live'],
    ]);
    for (const [code, , , , messagesIn] of found) {
      if (code === '2002' || code === '2101') assert.notEqual(messagesIn, '0', last);
    }
    assert.deepEqual([...processesNaming(file), ...processesNaming(address)], []);
  },
);

test('the demo uses a free HTTP port if the configured port is in use', async (context) => {
  const other = createServer().listen(0, '127.0.0.1');
  await once(other, 'listening');
  context.after(() => other.close());
  const { http } = demoConfiguration() as { http: { address: string } };
  assert.equal(http.address, '127.0.0.1:7480');
  const address = `127.0.0.1:${(other.address() as { port: number }).port}`;
  const file = await writeDemoFile(context, { http: { ...http, address } });
  const running = runScript(context, [demo('main.mjs'), '--config', file]);
  await running.until(() => running.out.includes('\ncode '), 'the demo prints a table');
  const port = /^HTTP port at (\S+)$/m.exec(running.out)![1]!;
  assert.notEqual(port, `http://${address}`);
  await running.until(() => running.out.includes(`\nWeb console: ${port}/#token=`), 'the demo prints the link');
  const headers = { authorization: `Bearer ${/#token=(\w+)/.exec(running.out)![1]}` };
  const answer = await fetch(`${port}/api/streams?sort=-subscribers&limit=1`, { headers });
  assert.deepEqual(((await answer.json()) as { items: { code: number }[] }).items[0]?.code, 2201);
  assert.equal(await running.kill('SIGINT'), 0);
});

test('the link that the demo prints opens the console without a login', requires('chromium'), async (context) => {
  const file = await writeDemoFile(context, { http: '127.0.0.1:0' });
  const running = runScript(context, [demo('main.mjs'), '--config', file]);
  const link = () => /^Web console: (\S+)\/(#token=\w+)\n/m.exec(running.out);
  await running.until(() => link() !== null, 'the demo prints the link');
  const page = await ConsolePage.open(await Browser.start(context), link()![1]!, link()![2]);
  await page.shows(/Calls saved/i);
  assert.equal(await running.kill('SIGINT'), 0);
});

test('the demo shares its rate-limited API, and counts the calls that were saved', async (context) => {
  const file = await writeDemoFile(context, { http: '127.0.0.1:0' });
  const running = runScript(context, [demo('main.mjs'), '--config', file]);
  await running.until(() => running.out.includes('\ncurl '), 'the demo prints a curl command');
  const reader = await EventReader.open(context, /^curl -N '(.*)'$/m.exec(running.out)![1]!, {});
  await reader.received('"city":"Oslo"');
  const summary =
    /^weather: 21 subscribers got (\d+) values from (\d+) API calls: ([1-9]\d+) calls saved, 0 rejected$/m;
  await running.until(() => summary.test(running.out), 'the summary includes the new reader');
  const [values, calls, saved] = summary.exec(running.out)!.slice(1).map(Number) as [number, number, number];
  assert.ok(saved === values - calls && calls * 5 < values, `${values} values, ${calls} calls`);
  assert.equal(await running.kill('SIGINT'), 0);
});

test(
  'the demo keeps running when a provider is killed, and shows its streams as stale',
  requires('linux'),
  async (context) => {
    const file = await writeDemoFile(context);
    const running = runScript(context, [demo('main.mjs'), '--config', file]);
    await running.until(() => running.out.includes('\ncode '), 'the demo prints a table');
    const address = /^dispatcher at (\S+)/.exec(running.out)![1]!;
    process.kill(Number(processesNaming(`metrics-provider.mjs\0${address}`)[0]), 'SIGKILL');
    await running.until(() => /^2001 .* stale$/m.test(running.out), 'the table shows a stale stream');
    assert.equal(await running.kill('SIGINT'), 0);
  },
);

test('the demo reports an address in use, and exits on a signal', requires('linux'), async (context) => {
  const file = await writeDemoFile(context);
  const first = runScript(context, [demo('main.mjs'), '--config', file]);
  await first.until(() => first.out.includes('\ncode '), 'the demo prints a table');
  const address = /^dispatcher at (\S+)/.exec(first.out)![1]!;
  const taken = join(temporaryFolder(context), 'taken.json');
  writeFileSync(taken, JSON.stringify({ ...demoConfiguration(), listen: [address] }));
  const second = runScript(context, [demo('main.mjs'), '--config', taken, '--seconds', '1']);
  assert.equal(await second.exited, 1);
  assert.match(second.err, /ADDRESS_IN_USE[\s\S]*\nAnother demo or dispatcher is already running/);
  assert.equal(await first.kill('SIGINT'), 0);
  assert.deepEqual([...processesNaming(file), ...processesNaming(taken)], []);
});

test('the demo providers reject invalid params and files outside their directories', async (context) => {
  const { address, folder } = await startDaemon(context, demoConfiguration());
  const [inside, outside] = ['inside', 'outside'].map((name) => join(folder, name));
  mkdirSync(inside!);
  writeFileSync(join(folder, 'secret'), 'secret\n');
  symlinkSync(join(folder, 'secret'), join(inside!, 'link'));
  symlinkSync(inside!, outside!);
  writeFileSync(join(inside!, 'fine'), 'one\n');
  runScript(context, [demo('metrics-provider.mjs'), address]);
  runScript(context, [demo('log-provider.mjs'), address, inside!]);
  const client = await connect(address, { log: silent });
  context.after(() => client.close());
  const answer = (code: number, params: unknown) => {
    const subscription = client.subscribe(code, { params });
    subscription.on('error', () => {});
    return subscription.accepted().then(
      () => 'accepted',
      (error: Error) => error.message,
    );
  };
  for (const params of [undefined, {}, { intervalMs: 99 }, { intervalMs: 60_001 }, { intervalMs: '500' }, 500]) {
    assert.equal(await answer(2001, params), 'params must be {"intervalMs": 100..60000}');
  }
  assert.equal(await answer(2001, { intervalMs: 60_000 }), 'accepted');
  const refused = /file not found in the directories of this provider|params must be/;
  for (const path of [join(folder, 'secret'), join(inside!, 'link'), `${inside}/../secret`, inside, '/dev/zero', 7]) {
    assert.match(await answer(2101, { path }), refused, String(path));
  }
  assert.equal(await answer(2101, { path: join(inside!, 'fine') }), 'accepted');
  assert.equal(await answer(2101, { path: join(outside!, 'fine') }), 'accepted');
});

test('the log provider follows a file across truncation and rotation', async (context) => {
  const { address, folder } = await startDaemon(context, demoConfiguration());
  const file = join(folder, 'a.log');
  writeFileSync(file, Array.from({ length: 20 }, (_, line) => `old ${line}\n`).join(''));
  runScript(context, [demo('log-provider.mjs'), address, folder]);
  const client = await connect(address, { log: silent });
  context.after(() => client.close());
  const lines: string[] = [];
  client.subscribe(2101, { params: { path: file } }, (message) => {
    lines.push(message.text());
  });
  const expect = async (...more: string[]) => {
    await until(() => lines.length >= more.length, `${more} arrived`);
    assert.deepEqual(lines.splice(0), more);
  };
  await expect(...Array.from({ length: 10 }, (_, line) => `old ${line + 10}`));
  appendFileSync(file, 'half');
  appendFileSync(file, ' line\n{"level":40}\n');
  await expect('half line', '{"level":40}');
  writeFileSync(file, 'short\n');
  await expect('short');
  appendFileSync(file, 'last of the old\n');
  renameSync(file, `${file}.1`);
  writeFileSync(file, 'first of the new\n');
  await expect('last of the old', 'first of the new');
});
