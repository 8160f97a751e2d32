import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { silentLog as log } from '@trunkline/proto/internal';
import { connect } from '@trunkline/subscriber';
import { FROM_SOURCE, start } from '../python/programs.js';
import { startDaemon } from '../support/cli-daemon.js';
import { type RunningCommand, repository } from '../support/command.js';
import { relayTo } from '../support/memory-relays.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { pythonTool, requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { FORMS } from './rolling-handler.js';

const RESTARTS = 20;
const services = [{ code: 2 }, { code: 3, serves: 'calls' as const, deadline: '1m' }];

/** Each returns the addresses for providers and for clients. */
const deployments: Record<string, (t: TestContext) => Promise<[string[], string]>> = {
  async 'on one dispatcher'(t) {
    const { address } = await startDaemon(t, { services });
    return [[address], address];
  },
  async 'behind a relay'(t) {
    const { address } = await startDaemon(t, { services });
    const edge = await startDaemon(t, { services: [{ code: '2-3', providers: [relayTo(address)] }] });
    return [[address], edge.address];
  },
  async 'in a cluster'(t) {
    const cluster = await ProcessCluster.start({ more: { services, drain: '5s' } });
    t.after(() => cluster[Symbol.asyncDispose]());
    return [cluster.addresses('a'), cluster.node('b').address];
  },
};

/** Python has no `everywhere`, so its providers use different nodes, and every restart moves the streams' owners. */
async function startProvider(t: TestContext, sdk: string, place: number, addresses: string[]): Promise<RunningCommand> {
  const script = join(repository, 'test/src/publisher/rolling-provider.py');
  const command =
    sdk === 'Python'
      ? [pythonTool('python'), script, place === 0 ? 'asyncio' : 'blocking', addresses.at(-place)!]
      : [process.execPath, join(import.meta.dirname, 'rolling-provider.js'), ...addresses];
  const provider = start(t, command, { env: FROM_SOURCE });
  await until(() => provider.out.includes('ready'), 'the provider has started', LIMIT);
  return provider;
}

const runsOf = ({ out }: RunningCommand): string[] => out.split('\n').filter((line) => line !== '' && line !== 'ready');

for (const sdk of ['TypeScript', 'Python']) {
  for (const [where, deploy] of Object.entries(deployments)) {
    test(`${sdk} providers restart in turn ${where}`, requires('nats-server', 'python-tools'), async (t) => {
      const [addresses, clientsAt] = await deploy(t);
      // The provider that has connected first gets the calls.
      const providers = [await startProvider(t, sdk, 0, addresses), await startProvider(t, sdk, 1, addresses)];
      await using client = await connect(clientsAt, { log });
      let ticks = 0;
      client.subscribe(2, { params: { id: '', ms: 100, form: 'endless' } }, () => void ticks++);
      const answers: Promise<string>[] = [];
      const load = setInterval(() => {
        const id = answers.length;
        const params = { id: `${id}`, ms: (id * 370) % 3001, form: FORMS[id % FORMS.length] };
        answers.push(client.request(2 + (id % 2), { params, timeoutMs: LIMIT }).then((each) => each.text(), String));
      }, 40);
      t.after(() => clearInterval(load));
      let longest = 0;
      for (let turn = 0; turn < RESTARTS; turn++) {
        const [old, before] = [providers[turn]!, ticks];
        await until(() => runsOf(old).length > 10 && ticks > before, 'the provider and the stream work', LIMIT);
        const began = performance.now();
        assert.equal(await old.kill('SIGTERM'), 0, old.err);
        longest = Math.max(longest, performance.now() - began);
        assert.doesNotMatch(old.err, /stop\(\)|Traceback/);
        providers.push(await startProvider(t, sdk, turn % 2, addresses));
      }
      clearInterval(load);
      assert.deepEqual(new Set(await Promise.all(answers)), new Set(['done']));
      await Promise.all(providers.slice(RESTARTS).map((each) => each.kill('SIGTERM')));
      const runs = providers.flatMap(runsOf);
      assert.deepEqual(
        runs.map(Number).sort((a, b) => a - b),
        [...answers.keys()],
      );
      t.diagnostic(`${answers.length} calls, ${runs.length} runs, longest stop ${Math.round(longest)} ms`);
    });
  }
}
