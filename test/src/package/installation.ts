import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { logOf, temporaryFolder } from '../support/cli-daemon.js';
import { RunningCommand, repository, runScript } from '../support/command.js';
import { registryEnvironment } from '../support/registry.js';
import { copyRepository } from '../support/repository-copy.js';

/** Despite `--ignore-scripts`, `npm pack` of npm 10 runs `prepare`, which would replace the build under other tests. */
export const NO_SCRIPTS = ['--ignore-scripts', '--script-shell=true'];

/** Runs a program, asserts that it exits with 0, and returns its standard output. */
export async function run(context: TestContext, folder: string, program: string, ...args: string[]): Promise<string> {
  const env = registryEnvironment();
  const running = new RunningCommand(spawn(program, args, { cwd: folder, env, stdio: ['ignore', 'pipe', 'pipe'] }));
  context.after(() => running.child.kill('SIGKILL'));
  assert.equal(await running.exited, 0, `${program} ${args.join(' ')}\n${running.out}\n${running.err}`);
  return running.out;
}

/** A user's project folder with the package installed. */
export class Installation {
  private constructor(
    private readonly context: TestContext,
    readonly folder: string,
  ) {}

  /** Runs `npm install` with the given arguments in an empty folder. */
  static async of(context: TestContext, ...what: string[]): Promise<Installation> {
    const folder = temporaryFolder(context);
    writeFileSync(join(folder, 'package.json'), '{}');
    await run(context, folder, 'npm', 'install', '--prefer-offline', '--no-audit', '--no-fund', ...what);
    return new Installation(context, folder);
  }

  write(name: string, text: string): string {
    const file = join(this.folder, name);
    writeFileSync(file, text);
    return file;
  }

  /** Writes a script into the project folder and starts the script. */
  start(name: string, text: string, ...args: string[]): RunningCommand {
    return runScript(this.context, [this.write(name, text), ...args], { cwd: this.folder });
  }

  /** Writes and runs a script, asserts that it exits with 0, and returns its standard output. */
  async run(name: string, text: string, ...args: string[]): Promise<string> {
    const running = this.start(name, text, ...args);
    assert.equal(await running.exited, 0, `${name}\n${running.out}\n${running.err}`);
    return running.out;
  }

  /** Starts the installed `trunkline dispatcher` and returns its address. */
  async startDispatcher(services: readonly object[]): Promise<string> {
    return (await this.startDaemon({ services })).address;
  }

  /** Like `startDispatcher`, but takes a whole configuration and also returns the URL of the HTTP port. */
  async startDaemon(configuration: object): Promise<{ address: string; http: string | undefined }> {
    const file = this.write('trunkline.json', JSON.stringify({ listen: ['tcp://127.0.0.1:0'], ...configuration }));
    const args = ['dispatcher', '--config', file];
    const command = join(this.folder, 'node_modules', '.bin', 'trunkline');
    const daemon = runScript(this.context, [command, ...args], { cwd: this.folder });
    await daemon.until(
      () => logOf(daemon).some(({ msg }) => msg === 'dispatcher started'),
      'the dispatcher has started',
    );
    const lineOf = (text: string) => logOf(daemon).find(({ msg }) => msg === text);
    return { address: lineOf('listening')!.address!, http: lineOf('HTTP port open')?.http as string | undefined };
  }
}

/** Packs the combined `trunkline` package from the current build. */
export async function packBuilt(context: TestContext): Promise<string> {
  // A plain `tsc -b` emits `@trunkline/*` imports, but the combined package needs relative paths.
  await run(context, repository, process.execPath, 'scripts/imports.mjs', 'paths');
  return pack(context, repository, ...NO_SCRIPTS);
}

/** Packs workspaces from the current build. Packing rewrites imports, so it works on a copy. */
export async function packWorkspaces(context: TestContext, workspaces: readonly string[]): Promise<string[]> {
  const folder = copyRepository(context);
  const tarballs: string[] = [];
  for (const workspace of workspaces) {
    cpSync(join(repository, workspace, 'dist'), join(folder, workspace, 'dist'), { recursive: true });
    tarballs.push(await pack(context, folder, '--workspace', workspace));
  }
  return tarballs;
}

async function pack(context: TestContext, root: string, ...options: string[]): Promise<string> {
  const folder = temporaryFolder(context);
  const output = await run(context, root, 'npm', 'pack', '--silent', '--pack-destination', folder, ...options);
  return join(folder, output.trim().split('\n').at(-1)!);
}

/** Returns the import specifiers of all entry points of the combined `trunkline` package that need no peer dependency. */
export function exported(): string[] {
  const { exports } = JSON.parse(readFileSync(join(repository, 'package.json'), 'utf8')) as { exports: object };
  return Object.keys(exports)
    .filter((path) => path !== './package.json' && !path.endsWith('/react'))
    .map((path) => `trunkline${path.slice(1)}`);
}

const provider = `connect(process.argv[2]).then((provider) => {
  provider.provide(Number(process.argv[3]), ({ params }) => ({ twice: 2 * params.id }));
});`;
const subscriber = `connect(process.argv[2]).then(async (client) => {
  for (const code of [2001, 2002]) console.log((await client.request(code, { params: { id: code } })).json());
  await client.close();
});`;

/** Checks that the installed dispatcher works with providers and subscribers written as ES modules and as CommonJS. */
export async function assertWorks(installation: Installation): Promise<void> {
  const address = await installation.startDispatcher([{ code: '2001-2002', name: 'doubles' }]);
  installation.start('provider.mjs', `import { connect } from 'trunkline/publisher';\n${provider}`, address, '2001');
  installation.start(
    'provider.cjs',
    `const { connect } = require('trunkline/publisher');\n${provider}`,
    address,
    '2002',
  );
  const answers = '{ twice: 4002 }\n{ twice: 4004 }\n';
  const esm = `import { connect } from 'trunkline/subscriber';\n${subscriber}`;
  assert.equal(await installation.run('subscriber.mjs', esm, address), answers);
  const commonJs = `const { connect } = require('trunkline/subscriber');\n${subscriber}`;
  assert.equal(await installation.run('subscriber.cjs', commonJs, address), answers);
}
