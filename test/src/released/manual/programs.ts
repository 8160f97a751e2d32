import assert from 'node:assert/strict';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { runScript } from '../../support/command.js';
import { CURRENT_NATS, SKIP_PREFIX } from '../../support/requirements.js';
import { assertAccepted } from './differences.js';
import type { Result } from './results-reporter.js';
import type { Runner } from './runners.js';
import { buildTree } from './tree.js';

const REPORTER = new URL('results-reporter.js', import.meta.url).href;
/** Ends a runner that hangs. */
const TIMEOUT_MS = 900_000;

async function run(t: TestContext, tree: string, { file, only }: Runner): Promise<void> {
  const output = join(temporaryFolder(t), 'results.log');
  const flags = [`--test-reporter=${REPORTER}`, `--test-reporter-destination=${output}`];
  if (only !== undefined) flags.push(`--test-name-pattern=${only.source}`);
  // The tree lacks the repository's cache, which has this server.
  const env = { NATS_SERVER_CURRENT: CURRENT_NATS };
  const runner = runScript(t, [...flags, `test/dist/${file}.js`], { cwd: tree, env, limit: TIMEOUT_MS });
  const exit = await runner.exited;
  const lines = existsSync(output) ? readFileSync(output, 'utf8').split('\n').slice(0, -1) : [];
  const results = lines.map((line) => JSON.parse(line) as Result);
  const failures = new Map(results.flatMap(({ title, error }) => (error === undefined ? [] : [[title, error]])));
  assert.equal(exit, failures.size > 0 ? 1 : 0, `the runner did not load or finish:\n${runner.err}`);

  const ran = results.filter(({ skip }) => skip === undefined);
  const skipped = results.filter(({ skip }) => skip?.startsWith(SKIP_PREFIX));
  assert.ok(ran.length + skipped.length > 0, 'the runner has no such test');
  for (const { title, skip } of skipped) await t.test(title, { skip: skip! });
  assertAccepted(file, { failures, isPartial: skipped.length > 0 });
  t.diagnostic(`${ran.length} tests, ${failures.size} accepted differences`);
}

/** Runs each runner as a subtest, on the last release's manual and the current build. */
export async function runManual(t: TestContext, runners: readonly Runner[]): Promise<void> {
  const tree = realpathSync(temporaryFolder(t));
  buildTree(tree, runners);
  await Promise.all(runners.map((runner) => t.test(runner.file, (t) => run(t, tree, runner))));
}
