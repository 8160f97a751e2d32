import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CURRENT_NATS, condaPrefix, findPrograms, type Requirement, requirements } from '../support/requirements.js';
import { unpackFromUnstable } from './debian-unstable.js';
import { aptCommand } from './report.js';

/** Returns the Debian packages of the requirements that are not met. */
export function missingPackages(all: readonly Requirement[]): string[] {
  const missing = all.filter((requirement) => requirement.packages !== undefined && !requirement.isMet());
  return [...new Set(missing.flatMap(({ packages = [] }) => packages))].sort();
}

/** Returns the symbolic links that make systemd or SysV init start a service at boot. */
function autostartLinks(root: string): string[] {
  const list = (folder: string, pattern: RegExp): string[] => {
    const names = existsSync(folder) ? readdirSync(folder) : [];
    return names.filter((name) => pattern.test(name)).map((name) => join(folder, name));
  };
  return [
    ...list(join(root, 'etc/systemd/system'), /\.wants$/).flatMap((folder) => list(folder, /./)),
    ...list(join(root, 'etc'), /^rc[0-6S]\.d$/).flatMap((folder) => list(folder, /^S\d\d/)),
  ];
}

/**
 * Runs an installation and undoes Debian's default of starting and enabling every service that it installs. The tests
 * start their own servers. Services that were already enabled and an existing `policy-rc.d` are left unchanged.
 */
export function withoutServices(root: string, install: () => void): void {
  const policy = join(root, 'usr/sbin/policy-rc.d');
  const hadPolicy = existsSync(policy);
  const enabled = new Set(autostartLinks(root));
  // Exit code 101 tells the package scripts that starting a service is not allowed.
  if (!hadPolicy) writeFileSync(policy, '#!/bin/sh\nexit 101\n', { mode: 0o755 });
  try {
    install();
  } finally {
    if (!hadPolicy) rmSync(policy);
    for (const link of autostartLinks(root)) if (!enabled.has(link)) rmSync(link);
  }
}

function run([program = '', ...args]: readonly string[]): boolean {
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' };
  return spawnSync(program, args, { env, stdio: 'inherit' }).status === 0;
}

/** Downloads a current NATS server. Stable Debian releases have only an old one. */
function installCurrentNats(): void {
  if (!requirements['nats-server-current'].isMet()) unpackFromUnstable('nats-server', CURRENT_NATS);
}

/** @throws Error if packages are missing and this process cannot install them. */
function installSystemPackages(needed: readonly Requirement[]): void {
  const packages = missingPackages(needed);
  if (packages.length === 0) return;
  if (process.getuid?.() !== 0 || findPrograms('apt-get').length === 0) {
    throw new Error(`--install requires root and apt-get. Missing Debian packages: ${packages.join(' ')}`);
  }
  console.log(`Installing Debian packages for the tests: ${packages.join(' ')}`);
  // The update fails if any package source is unreachable, even one that the installation does not need.
  run(['apt-get', 'update']);
  withoutServices('/', () => {
    if (!run([...aptCommand(packages), '--yes'])) throw new Error(`apt-get could not install: ${packages.join(' ')}`);
  });
}

/** Returns the commands that create the conda environments of the requirements that are not met. */
export function condaCommands(all: readonly Requirement[]): string[][] {
  return all.flatMap(({ conda, isMet }) => {
    if (conda === undefined || isMet()) return [];
    const channel = ['--override-channels', '--channel', 'conda-forge'];
    return [['micromamba', 'create', '--yes', '--quiet', '--prefix', condaPrefix(conda), ...channel, ...conda]];
  });
}

const quoted = (word: string) => `'${word.replaceAll("'", `'\\''`)}'`;

/**
 * Creates the missing conda environments in the background, and resolves to false if micromamba fails. Without
 * micromamba, their tests are skipped or fail with `--require-all`.
 */
async function installCondaPackages(needed: readonly Requirement[]): Promise<boolean> {
  const commands = condaCommands(needed);
  if (commands.length === 0) return true;
  const list = commands.map((command) => `\n  ${command.join(' ')}`).join('');
  if (findPrograms('micromamba').length === 0) {
    console.log(`micromamba is not on the PATH, so these steps are left out:${list}`);
    return true;
  }
  console.log(`Installing conda-forge packages for the tests:${list}`);
  // A shell runs the commands in turn, because this process blocks while apt runs.
  const script = commands.map((command) => command.map(quoted).join(' ')).join(' && ');
  const [code] = await once(spawn('sh', ['-c', script], { stdio: ['ignore', 'inherit', 'inherit'] }), 'exit');
  return code === 0;
}

/**
 * Installs the missing programs of a suite. apt and micromamba run at the same time.
 * @throws Error if an installation fails.
 */
export async function installPrograms(isLong: boolean): Promise<void> {
  const all: Requirement[] = Object.values(requirements);
  const needed = all.filter(({ isForLongTests }) => isLong || !isForLongTests);
  const conda = installCondaPackages(needed);
  installSystemPackages(needed);
  installCurrentNats();
  if (!(await conda)) throw new Error('micromamba could not install the conda-forge packages');
}
