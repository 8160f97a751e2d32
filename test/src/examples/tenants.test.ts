// Runs examples/tenants with a healthy endpoint, one that is gone, and two that begin with an outage.
import assert from 'node:assert/strict';
import { json } from 'node:stream/consumers';
import { test } from 'node:test';
import { codeBlocks, failingApi, OUTAGES } from '../docs/failing-system.js';
import { read } from '../docs/repository.js';
import { connectClient } from '../sources/harness.js';
import { runScript } from '../support/command.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

const EVENTS = ['order.created', 'order.paid', 'order.shipped'];
const [configuration, publisher, worker] = ['trunkline.json', 'publish.mjs', 'worker.mjs'].map((name) =>
  read(`examples/tenants/${name}`),
);
const [, purge, redrive] = codeBlocks('examples/tenants/README.md');

for (const outage of OUTAGES) {
  test(`the recipe for many tenants isolates an endpoint that ${outage}, and keeps its order`, async (t) => {
    const received: Record<string, string[]> = { up: [], late: [], acme: [], gone: [] };
    const startApi = () =>
      failingApi(t, outage, async (request, response) => {
        received[request.url!.slice(1)]!.push(((await json(request)) as { type: string }).type);
        response.writeHead(request.url === '/gone' ? 410 : 200).end();
      });
    const [healthy, down] = [await startApi(), await startApi()];
    await healthy.recover();
    const { services, dataDirectory } = JSON.parse(configuration!);
    const { address } = await InProcessDaemon.start(t, services, { dataDirectory, drain: '10ms' });
    const node = (code: string, ...args: string[]) =>
      runScript(t, ['--input-type=module', '--eval', code.replace('tcp://127.0.0.1:7400', address), '_', ...args]);
    const shell = async (block: string) => {
      let output = '';
      for (const line of block.trim().split('\n')) {
        const [, , ...args] = [...line.matchAll(/'(.*?)'|\S+/g)].map(([word, quoted]) => quoted ?? word);
        const command = trunklineInProcess(t, [...args, '--dispatcher', address]);
        assert.equal(await command.exited, 0, command.err);
        output += command.out;
      }
      return output;
    };
    const publish = async (customer: string, { url }: { url: string }) =>
      assert.equal(await node(publisher!, customer, `${url}/${customer}`).exited, 0);

    await publish('acme', down);
    await Promise.all([publish('late', down), publish('up', healthy), publish('gone', healthy)]);
    const running = node(worker!);
    const { queues } = await connectClient(t, address);
    const isLeftWith = async (counts: string) =>
      (await queues.list()).map(({ messages }) => messages).join() === counts;
    await until(() => isLeftWith('6,3'), 'only the events of the endpoint that is down are left');
    assert.deepEqual([received.up, received.gone], [EVENTS, EVENTS]);
    assert.equal((await queues.peek(4002))[0]!.attrs!.deadReason, 'the endpoint is gone');

    const output = await shell(purge!);
    assert.match(
      output,
      /4 held; key "acme" blocked by message 1 for .*3 messages would be dropped.*3 messages dropped/s,
    );
    await down.recover();
    await until(() => isLeftWith('0,3'), 'the late events are sent');
    assert.deepEqual([received.late, received.acme], [EVENTS, []]);

    await shell(redrive!.replace('acme', 'gone'));
    await until(() => received.gone!.length === 6, 'the dead letters are sent again');
    assert.deepEqual(received.gone, [...EVENTS, ...EVENTS]);
    assert.equal(await running.kill('SIGTERM'), 0, running.err);
  });
}
