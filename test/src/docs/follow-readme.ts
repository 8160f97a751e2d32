// Runs every command and program in the README in order, as a new user would.
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { ShopPage } from '../cli/template/shop-page.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { type RunningCommand, repository } from '../support/command.js';
import { freePort } from '../support/process-system.js';
import { copyRepository, gitAddressOf } from '../support/repository-copy.js';
import { linkPackage, start, stepsOf } from './steps.js';

const START_APPLICATION = 'npm run dev';

/** Long-running commands and the output that signals readiness. All other commands must exit with code 0. */
const longRunning: Readonly<Record<string, RegExp>> = {
  'npm start': /dispatcher at tcp:/,
  curl: /"body":\{"city":"Oslo",.*\n/,
  'node watch.mjs': /Oslo [\d.]+\n/,
  'npx trunkline dispatcher --config dispatcher.json': /dispatcher started/,
  'node provide.ts': /^/,
  'node subscribe.ts': /(ACME \d+\.\d\d\n){3}/,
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
    // A build in the copy must not overwrite the original's record of its build.
    if (name !== own && name !== '.cache') symlinkSync(join(libraries, name), join(folder, 'node_modules', name));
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
  const ports = new Map<string, number>();
  for (const port of ['7400', '7410', '7480']) ports.set(port, await freePort());
  const application = temporaryFolder(context);
  const moved = (text: string) =>
    text.replace(/7400|7410|7480/g, (port) => String(ports.get(port))).replace('../shop', application);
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
    if (command.endsWith(` && ${START_APPLICATION}`)) {
      // Vite is not among the repository's dependencies.
      if (!realInstall) continue;
      await assertSucceeds(start(context, moved(command.replace(` && ${START_APPLICATION}`, '')), folder), command);
      running.push(await useApplication(context, application));
      continue;
    }
    // The installation can take minutes, so it runs outside the time limit for the next command's output.
    const rest = command.replace(/^npm ci && /, '');
    if (realInstall && rest !== command) await assertSucceeds(start(context, 'npm ci', folder), command);
    const last = start(context, adapted(moved(rest), clone, folder, realInstall), folder);
    const shows = longRunning[rest.replace(/(?<=^curl) .*/, '')];
    if (shows === undefined) await assertSucceeds(last, command);
    else {
      await last.until(() => shows.test(last.out + last.err), `${command} shows ${shows}`);
      running.push(last);
    }
  }
  return done;
}

/** Starts the template's application, which links to the clone, and places an order. */
async function useApplication(context: TestContext, folder: string): Promise<RunningCommand> {
  const port = await freePort();
  const dev = start(context, `PORT=${port} ${START_APPLICATION}`, folder);
  await dev.until(() => dev.out.includes('Backend ready'), 'the application has started');
  const page = await ShopPage.logIn(context, `http://127.0.0.1:${port}/`, 'ada');
  await page.createTeam('Office');
  await page.submit('boots');
  await page.shows(/Shipped: boots/);
  return dev;
}

async function assertSucceeds(running: RunningCommand, command: string): Promise<void> {
  assert.equal(await running.exited, 0, `${command}\n${running.out}\n${running.err}`);
}

/**
 * Replaces slow installation commands, and narrows `npm test` so that the README test does not run itself. Without a real
 * installation, `npm test` would only repeat the build of the current run.
 */
function adapted(command: string, clone: string, folder: string, realInstall: boolean): string {
  if (command.startsWith('npm install git+')) {
    if (realInstall) return `npm install --prefer-offline ${gitAddressOf(clone)}`;
    return linkPackage(clone);
  }
  if (realInstall) return command.replace(/npm test$/, 'npm test -- proto/id-map');
  // Within a clone, npx first runs the build, which would find every copied file changed.
  const direct = folder === clone ? command.replace(/^npx trunkline/, 'node cli/bin/trunkline.js') : command;
  return direct.replace(/npm test$/, 'npm pkg get scripts.test | grep test/run.mjs');
}
