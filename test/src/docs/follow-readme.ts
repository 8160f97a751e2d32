// Runs every command and program in the README in order, as a new user would.
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { type RunningCommand, repository } from '../support/command.js';
import { freePort } from '../support/process-system.js';
import { copyRepository, gitAddressOf } from '../support/repository-copy.js';
import { linkPackage, start, stepsOf } from './steps.js';

/** Long-running commands and the output that signals readiness. All other commands must exit with code 0. */
const longRunning: Readonly<Record<string, RegExp>> = {
  'npm start': /dispatcher at tcp:/,
  curl: /"body":\{"city":"Oslo",.*\n/,
  'node watch.mjs': /Oslo [\d.]+\n/,
  'node provide.mjs': /^/,
  'node subscribe.mjs': /(ACME \d+\.\d\d\n){3}/,
  'npx trunkline dispatcher': /dispatcher started/,
};

/**
 * Simulates `npm ci` in a copy of the repository by linking the dependencies and copying the build output. Workspace
 * links point into the copy, because links to the original would duplicate class types and break the build.
 */
function install(folder: string): void {
  const own = '@trunkline';
  const libraries = join(repository, 'node_modules');
  mkdirSync(join(folder, 'node_modules'));
  for (const name of readdirSync(libraries)) {
    if (name !== own) symlinkSync(join(libraries, name), join(folder, 'node_modules', name));
  }
  cpSync(join(libraries, own), join(folder, 'node_modules', own), { recursive: true, verbatimSymlinks: true });
  const { workspaces } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as { workspaces: string[] };
  for (const built of ['lib', ...workspaces.map((name) => `${name}/dist`)]) {
    cpSync(join(repository, built), join(folder, built), { recursive: true });
  }
}

/**
 * Runs the README's steps in a fresh copy of the repository, on a free port.
 * @param realInstall Whether to run npm's installation, which takes minutes, instead of reusing local dependencies.
 */
export async function follow(context: TestContext, markdown: string, realInstall: boolean): Promise<string[]> {
  const clone = copyRepository(context);
  const [port, httpPort] = [String(await freePort()), String(await freePort())];
  const moved = (text: string) => text.replace(/7400|7480/g, (found) => (found === '7400' ? port : httpPort));
  for (const file of ['config/demo.json', ...readdirSync(join(clone, 'cli/init')).map((name) => `cli/init/${name}`)]) {
    writeFileSync(join(clone, file), moved(readFileSync(join(clone, file), 'utf8')));
  }
  if (!realInstall) install(clone);
  let folder = clone;
  let running: RunningCommand[] = [];
  const done: string[] = [];
  for (const step of stepsOf(markdown)) {
    if ('file' in step) writeFileSync(join(folder, step.file), moved(step.text));
    if (!('command' in step)) continue;
    const { command } = step;
    done.push(command);
    if (command.startsWith('npm install git+')) {
      // The remaining steps run in a new project, so the demo must release its port.
      for (const each of running.toReversed()) process.kill(-each.pid, 'SIGTERM');
      await Promise.all(running.map(({ exited }) => exited));
      running = [];
      folder = temporaryFolder(context);
      writeFileSync(join(folder, 'package.json'), '{}');
    }
    // The installation can take minutes, so it runs outside the time limit for the next command's output.
    const rest = command.replace(/^npm ci && /, '');
    if (realInstall && rest !== command) await assertSucceeds(start(context, 'npm ci', folder), command);
    const last = start(context, adapted(moved(rest), clone, realInstall), folder);
    const shows = longRunning[rest.replace(/(?<=^curl) .*/, '')];
    if (shows === undefined) await assertSucceeds(last, command);
    else {
      await last.until(() => shows.test(last.out + last.err), `${command} shows ${shows}`);
      running.push(last);
    }
  }
  return done;
}

async function assertSucceeds(running: RunningCommand, command: string): Promise<void> {
  assert.equal(await running.exited, 0, `${command}\n${running.out}\n${running.err}`);
}

/**
 * Replaces slow installation commands, and narrows `npm test` so that the README test does not run itself. Without a real
 * installation, `npm test` would only repeat the build of the current run.
 */
function adapted(command: string, clone: string, realInstall: boolean): string {
  if (command.startsWith('npm install git+')) {
    if (realInstall) return `npm install --prefer-offline ${gitAddressOf(clone)}`;
    return linkPackage(clone);
  }
  if (realInstall) return command.replace(/npm test$/, 'npm test -- proto/id-map');
  return command.replace(/npm test$/, 'npm pkg get scripts.test | grep test/run.mjs');
}
