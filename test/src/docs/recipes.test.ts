// Runs the four recipes of docs/concepts.md through a restart of their providers.
import assert from 'node:assert/strict';
import { describe, type TestContext, test } from 'node:test';
import { type RunningCommand, runScript } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { read, section } from './repository.js';

function recipeOf(heading: string) {
  const blocks = section(read('docs/concepts.md'), `#### ${heading}`).matchAll(/^```\w+\n(.*?)^```/gms);
  const [service, provider, subscriber] = [...blocks].map(([, code]) => code!);
  return { service: service!.trim(), provider: provider!, subscriber: subscriber! };
}

const shows = (program: RunningCommand, pattern: RegExp) =>
  program.until(() => pattern.test(program.out), `the output matches ${pattern}`);

test('trunkline init agrees with the recipes', () => {
  const { services } = JSON.parse(read('cli/init/trunkline.json').replaceAll(/^ *\/\/.*/gm, ''));
  for (const heading of ['A value', 'Events', 'A table', 'A call']) {
    const shown = JSON.parse(recipeOf(heading).service);
    // A recipe uses the first code of its range.
    const entry = services.find(({ code }: { code: string }) => Number.parseInt(code, 10) === shown.code);
    assert.deepEqual({ ...entry, code: shown.code, name: shown.name }, shown);
  }
  const { provider, subscriber } = recipeOf('A value');
  assert.equal(read('cli/init/provide.mjs'), provider);
  // The template must also pass a type check, in which `json()` is unknown.
  assert.equal(read('cli/init/subscribe.mjs'), subscriber.replace('message.json()', 'JSON.parse(message.text())'));
});

const demo = JSON.parse(read('config/demo.json')) as { services: object[]; defaults: object };
const provided = demo.services.filter((service) => !('source' in service || 'kind' in service));
const DISPATCHERS: Record<string, (t: TestContext, service: object) => Promise<InProcessDaemon>> = {
  'its own service entry': (t, service) => InProcessDaemon.start(t, [service], { drain: '10ms' }),
  'the demo': (t) => InProcessDaemon.start(t, provided, { defaults: demo.defaults, drain: '10ms' }),
};

for (const [name, startDispatcher] of Object.entries(DISPATCHERS)) {
  async function follow(t: TestContext, heading: string) {
    const recipe = recipeOf(heading);
    const { address } = await startDispatcher(t, JSON.parse(recipe.service));
    const run = (code: string) =>
      runScript(t, ['--input-type=module', '--eval', code.replace('tcp://127.0.0.1:7400', address)]);
    return { provider: run(recipe.provider), subscriber: run(recipe.subscriber), run, source: recipe.provider };
  }

  describe(`a recipe with ${name}`, { concurrency: true }, () => {
    test('a value is stale after a crash, and then current again', async (t) => {
      const { provider, subscriber, run, source } = await follow(t, 'A value');
      await shows(subscriber, /^ACME 100\.00\nACME /);
      await provider.kill('SIGKILL');
      await subscriber.until(() => subscriber.complaints.endsWith('is stale\n'), 'the price is stale');
      run(source.replace('price = 100', 'price = 900'));
      await shows(subscriber, /ACME 900\.00/);
      await subscriber.until(() => subscriber.complaints.endsWith('is live\n'), 'the price is live');
    });

    test('a value that arrives later is not live before it', async (t) => {
      const { provider, subscriber, run, source } = await follow(t, 'A value');
      await shows(subscriber, /^ACME 100\.00\n/);
      await provider.kill('SIGKILL');
      const loading = source.replace(/\/\/ Begin with the current value.*\n.*/, '');
      // The first price waits for a signal.
      const next = run(
        loading.replace(/setInterval\((.*?), 100\)/s, "process.on('SIGUSR2', $1); console.log('accepted')"),
      );
      await shows(next, /accepted/);
      const late = run(recipeOf('A value').subscriber);
      await shows(late, /^ACME /);
      await late.until(() => late.complaints.endsWith('is stale\n'), 'the old price is stale');
      assert.doesNotMatch(late.complaints, /is live/);
      next.child.kill('SIGUSR2');
      await late.until(() => late.complaints.endsWith('is live\n'), 'the new price is live');
    });

    test('events have a gap at the restart, and one before the first trade of each run', async (t) => {
      const { provider, subscriber, run, source } = await follow(t, 'Events');
      await shows(subscriber, /trade at/);
      await provider.kill('SIGKILL');
      run(source);
      await shows(subscriber, /is stale\n(the feed is \w+\n)*trades may be missing\n.*trade at/s);
      assert.equal(subscriber.out.match(/missing/g)?.length, 3);
    });

    test('a table loses a row that was deleted while its provider was down', async (t) => {
      const { provider, subscriber, run, source } = await follow(t, 'A table');
      for (const pattern of [/boots \d/, /is live/]) await shows(subscriber, pattern);
      await provider.kill('SIGKILL');
      run(source.replace('boots', 'hats'));
      for (const pattern of [/is stale.*is live/s, /boots was deleted/, /hats \d/]) await shows(subscriber, pattern);
    });

    for (const signal of ['SIGTERM', 'SIGINT'] as const) {
      test(`a call is answered by a provider that stops on ${signal}`, async (t) => {
        const { provider, subscriber } = await follow(t, 'A call');
        await shows(provider, /calculating May/);
        assert.equal(await provider.kill(signal), 0, provider.err);
        await shows(subscriber, /^total 84\n$/);
        assert.equal(await subscriber.exited, 0, subscriber.err);
      });
    }

    test('a call is answered after a crash', async (t) => {
      const { provider, subscriber, run, source } = await follow(t, 'A call');
      await shows(provider, /calculating May/);
      await provider.kill('SIGKILL');
      run(source);
      await shows(subscriber, /^total 84\n$/);
    });
  });
}
