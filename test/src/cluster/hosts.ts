import { type ChildProcess, execFile, execFileSync, type SpawnOptions, spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { SERVER_PATH } from '../support/requirements.js';

const run = (args: readonly string[], input = '') =>
  execFileSync('ip', args, { input, env: { ...process.env, PATH: SERVER_PATH }, stdio: 'pipe' });

/**
 * Virtual hosts on one bridge, each in its own network namespace. The hosts are isolated from this machine's network.
 */
export class Hosts implements Disposable {
  readonly folder = mkdtempSync(join(tmpdir(), 'trunkline-hosts-'));
  private readonly made: string[] = [];

  constructor(private readonly names: readonly string[]) {
    try {
      const hub = this.make('switch');
      run(['-n', hub, '-batch', '-'], 'link add name switch type bridge\nlink set dev switch up');
      for (const name of names) {
        const space = this.make(name);
        run(
          ['-n', hub, '-batch', '-'],
          `link add name to-${name} type veth peer name eth0 netns ${space}\nlink set dev to-${name} master switch up`,
        );
        run(
          ['-n', space, '-batch', '-'],
          `address add ${this.ip(name)}/24 dev eth0\nlink set dev eth0 up\nlink set dev lo up`,
        );
        this.nft(name, 'table ip cuts { chain input { type filter hook input priority 0; }; }');
      }
    } catch (error) {
      this[Symbol.dispose]();
      throw error;
    }
  }

  private space(name: string): string {
    return `trunkline-${process.pid}-${name}`;
  }

  private make(name: string): string {
    run(['netns', 'add', this.space(name)]);
    this.made.push(name);
    return this.space(name);
  }

  private nft(name: string, rules: string): void {
    run(['netns', 'exec', this.space(name), 'nft', rules]);
  }

  /** Returns the address of a host, from the range reserved for documentation (RFC 5737). */
  ip(name: string): string {
    return `192.0.2.${this.names.indexOf(name) + 1}`;
  }

  /** Creates a wrapper script that runs a program on a host, and returns the script's path. */
  program(name: string, program: string): string {
    const file = join(this.folder, name);
    writeFileSync(
      file,
      `#!/bin/sh\nPATH="$PATH:/usr/sbin" exec ip netns exec ${this.space(name)} '${program}' "$@"\n`,
      { mode: 0o755 },
    );
    return file;
  }

  spawn(name: string, command: readonly string[], options: SpawnOptions): ChildProcess {
    const env = { ...options.env, PATH: SERVER_PATH };
    return spawn('ip', ['netns', 'exec', this.space(name), ...command], { ...options, env });
  }

  /** Runs a command on a host, and returns its output. */
  async run(name: string, command: readonly string[]): Promise<string> {
    const args = ['netns', 'exec', this.space(name), ...command];
    return (await promisify(execFile)('ip', args, { env: { PATH: SERVER_PATH } })).stdout;
  }

  /** Fetches JSON from each URL, as seen from the given host. */
  async read<T>(name: string, urls: readonly string[]): Promise<T[]> {
    const script = `Promise.all(process.argv.slice(1).map(async (url) => (await fetch(url)).json()))
      .then((all) => console.log(JSON.stringify(all)))`;
    return JSON.parse(await this.run(name, [process.execPath, '-e', script, ...urls]));
  }

  /** Silently drops all packets from the hosts in `from` to the hosts in `to`. */
  drop(from: readonly string[], to: readonly string[]): void {
    for (const name of to)
      this.nft(name, `add rule ip cuts input ip saddr { ${from.map((one) => this.ip(one))} } drop`);
  }

  /** Aborts the connections of the hosts in `at` with those in `peers`, which do not learn of it before `heal`. */
  reset(at: readonly string[], peers: readonly string[]): void {
    for (const name of peers)
      this.nft(name, `add rule ip cuts input ip saddr { ${at.map((one) => this.ip(one))} } tcp flags rst drop`);
    const filter = peers.map((name) => `dst ${this.ip(name)}`).join(' or ');
    for (const name of at) run(['netns', 'exec', this.space(name), 'ss', '--kill', '--tcp', filter]);
  }

  heal(): void {
    for (const name of this.names) this.nft(name, 'flush chain ip cuts input');
  }

  [Symbol.dispose](): void {
    for (const name of this.made.splice(0)) run(['netns', 'delete', this.space(name)]);
    rmSync(this.folder, { recursive: true, force: true });
  }
}
