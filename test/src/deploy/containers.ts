import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { Hosts } from '../cluster/hosts.js';
import { RunningCommand, repository } from '../support/command.js';
import { CURRENT_NATS, SERVER_PATH } from '../support/requirements.js';

/** The whole installation is mounted, because some builds of Node.js load shared libraries from it. */
const NODE_PREFIX = dirname(dirname(process.execPath));

/** The contents of the images, by path in the container. The host's libraries replace those of the base image. */
const IMAGE: Readonly<Record<string, string>> = {
  '/opt/node': NODE_PREFIX,
  '/bin/nats-server': CURRENT_NATS,
  '/opt/trunkline/node_modules/trunkline': repository,
  ...Object.fromEntries(['/usr', '/lib', '/lib64'].filter(existsSync).map((path) => [path, path])),
};

export interface Container {
  /** The program, which is `node` or `nats-server`, and its arguments. */
  readonly command: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  /** The contents of the mounted files, by path. */
  readonly files: Readonly<Record<string, string>>;
  /** The only folders that the container can write to. */
  readonly volumes: readonly string[];
  /** Host names in addition to the container's name. */
  readonly aliases?: readonly string[];
}

/**
 * Runs containers without a container engine. Each has its own network namespace, resolves the names of the others, and
 * has a read-only root file system, so the shipped files work with their own paths, host names and ports.
 */
export class Containers implements AsyncDisposable {
  private readonly hosts: Hosts;
  private readonly processes: RunningCommand[] = [];
  private readonly launchers = new Map<string, string>();

  constructor(private readonly containers: Readonly<Record<string, Container>>) {
    this.hosts = new Hosts(Object.keys(containers));
  }

  /** Starts a container's command, or another command in the same container. */
  run(name: string, [program, ...args] = this.containers[name]!.command, input = ''): RunningCommand {
    if (!this.launchers.has(name)) this.launchers.set(name, this.createLauncher(name));
    const env = { PATH: SERVER_PATH, ...this.containers[name]!.environment };
    const child = spawn(this.launchers.get(name)!, [`/bin/${program}`, ...args], { env });
    child.stdin.on('error', () => {}).end(input);
    const running = new RunningCommand(child);
    this.processes.push(running);
    return running;
  }

  /** Creates the container's file system, and returns a script that runs its arguments there. */
  private createLauncher(name: string): string {
    const { files, volumes } = this.containers[name]!;
    const root = join(this.hosts.folder, `${name}.root`);
    const names = Object.entries(this.containers).map(([host, { aliases = [] }]) =>
      [this.hosts.ip(host), host, ...aliases].join(' '),
    );
    const programs = { '/bin/nats-server': '' };
    for (const [path, text] of Object.entries({ ...files, ...programs, '/etc/hosts': `${names.join('\n')}\n` })) {
      mkdirSync(dirname(root + path), { recursive: true });
      writeFileSync(root + path, text);
    }
    symlinkSync(join('/opt/node', relative(NODE_PREFIX, process.execPath)), `${root}/bin/node`);
    for (const path of [...Object.keys(IMAGE), ...volumes, '/proc']) {
      if (!existsSync(root + path)) mkdirSync(root + path, { recursive: true });
    }
    // The mounts exist only in the mount namespace that `ip netns exec` creates for each process.
    const lines = [
      '#!/bin/sh -e',
      `mount --bind '${root}' '${root}'`,
      ...volumes.map((path) => `mount --bind '${root}${path}' '${root}${path}'`),
      ...Object.entries(IMAGE).map(([path, source]) => `mount --bind -o ro '${source}' '${root}${path}'`),
      `mount -t proc -o ro none '${root}/proc'`,
      `mount -o remount,bind,ro '${root}'`,
      `exec chroot '${root}' "$@"`,
    ];
    writeFileSync(`${root}.sh`, `${lines.join('\n')}\n`, { mode: 0o755 });
    return this.hosts.program(name, `${root}.sh`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.processes.map((running) => running.kill('SIGKILL')));
    this.hosts[Symbol.dispose]();
  }
}
