// Takes every step of "Running without a contract" and the weather example in an empty folder, and compares what
// appears with the printed output.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { createSystemFolders, plainUnitCommand, under, unitCommand } from '../deploy/systemd.js';
import { Browser } from '../support/browser.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import type { RunningCommand } from '../support/command.js';
import { freePort } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { read, section } from './repository.js';
import { start, stepsOf } from './steps.js';

const LIMIT = 60_000;
const SYSTEMCTL = 'sudo systemctl enable --now trunkline';
const START_PAGE = 'sudo systemctl enable --now weather';

/** Returns the output that signals readiness of a long-running command. All others must exit with code 0. */
function readinessOf(command: string): RegExp | undefined {
  if (command === 'npx trunkline dispatcher' || command === SYSTEMCTL) return /dispatcher started/;
  if (command === 'node api.mjs' || command === START_PAGE) return /API ready/;
  return /node \w+\.mjs$/.test(command) ? /^/ : undefined;
}

/** In printed output, a decimal fraction stands for any number, and an ellipsis for any text. */
const patternOf = (output: string) =>
  new RegExp(
    output
      .replace(/[\\^$*+?()[\]{}|]/g, '\\$&')
      .replace(/\d+\.\d+/g, '[\\d.]+')
      .replaceAll('…', '.*'),
  );

/**
 * Follows the tutorial on free ports, with a temporary folder in place of the system's directories.
 * @param install The command that replaces the tutorial's `npm install`, whose path is a placeholder.
 * @param cli The command that replaces `npx trunkline`, to save npm's startup time.
 */
export async function followTutorial(t: TestContext, install: string, cli = 'npx trunkline'): Promise<void> {
  const [folder, root] = [temporaryFolder(t), temporaryFolder(t)];
  createSystemFolders(root);
  const ports = new Map<string, number>();
  for (const port of ['7400', '7480', '7481']) ports.set(port, await freePort());
  const moved = (text: string) => text.replace(/(?<=:|listen\()74\d\d\b/g, (port) => String(ports.get(port)));
  const adapted = (command: string) => {
    if (command.startsWith('npm install ')) return install;
    if (command === SYSTEMCTL) return unitCommand(root, 'ExecStart');
    if (command === START_PAGE) return plainUnitCommand(root, 'weather');
    if (command.startsWith('sudo ')) return under(root, command.slice('sudo '.length));
    return `export TRUNKLINE_DISPATCHER=${moved('tcp://127.0.0.1:7400')}; ${moved(command).replace('npx trunkline', cli)}`;
  };

  const running = new Map<string, RunningCommand>();
  let shown = async () => '';
  let compared = 0;
  const beginning = section(read('docs/concepts.md'), '## Running without a contract').split('\n### ')[0]!;
  for (const step of [beginning, read('examples/weather/README.md')].flatMap(stepsOf)) {
    if ('file' in step) writeFileSync(join(folder, step.file), moved(step.text));
    else if ('stop' in step) {
      const { pid, exited } = running.get(step.stop)!;
      process.kill(-pid, 'SIGINT');
      await exited;
    } else if ('open' in step) {
      const page = await (await Browser.start(t)).open(moved(step.open));
      shown = async () => String(await page.run('document.body?.innerText'));
    } else if ('output' in step) {
      const pattern = patternOf(step.output);
      await until(async () => pattern.test(await shown()), step.output, LIMIT).catch(async () =>
        assert.match(await shown(), pattern),
      );
      t.diagnostic(pattern.exec(await shown())?.[0] ?? '');
      compared++;
    } else {
      const last = start(t, adapted(step.command), folder);
      shown = async () => last.out + last.err;
      running.set(step.command, last);
      const ready = readinessOf(step.command);
      if (ready === undefined) assert.equal(await last.exited, 0, `${step.command}\n${await shown()}`);
      else await last.until(() => ready.test(last.out + last.err), `${step.command} shows ${ready}`);
      assert.doesNotMatch(last.out, /needs a restart/, step.command);
      if (step.command !== 'npx trunkline init') continue;
      for (const name of readdirSync(folder).filter((name) => /\.mjs$|^trunkline\.json$/.test(name))) {
        writeFileSync(join(folder, name), moved(readFileSync(join(folder, name), 'utf8')));
      }
    }
  }
  assert.ok(compared >= 8, `only ${compared} outputs were compared`);
  assert.notDeepEqual(readdirSync(join(root, 'var/lib/trunkline')), [], 'the service uses its own data directory');
}
