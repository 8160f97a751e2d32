import { spawn } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { RunningCommand } from './command.js';
import { freePort } from './process-system.js';
import { CURRENT_NATS, SERVER_PATH } from './requirements.js';
import { until } from './wait.js';

const HERE = { ip: '127.0.0.1', program: process.env.NATS_SERVER ?? 'nats-server' };

/** The NATS releases to test with. Pass `requirement` to `requires`, and `host` to `NatsServer.start`. */
export const NATS_RELEASES = [
  { name: 'installed NATS', requirement: 'nats-server', host: HERE },
  { name: 'current NATS', requirement: 'nats-server-current', host: { ...HERE, program: CURRENT_NATS } },
] as const;

/** A node with authentication refuses a server outside loopback that has no password. */
export const NATS_LOGIN = { user: 'trunkline', pass: 'a-password-for-tests' };
/** The line of a server's configuration file that requires `NATS_LOGIN`. */
export const NATS_AUTHORIZATION = `authorization { user: ${NATS_LOGIN.user}, password: "${NATS_LOGIN.pass}" }`;
export const withLogin = (url: string): string => url.replace('//', `//${NATS_LOGIN.user}:${NATS_LOGIN.pass}@`);

/** A nats-server process with JetStream, on a free port and with a temporary store folder. */
export class NatsServer implements AsyncDisposable {
  private readonly folder = mkdtempSync(join(tmpdir(), 'trunkline-nats-'));
  private readonly file = join(this.folder, 'nats.conf');
  private running: RunningCommand | undefined = undefined;

  private constructor(
    readonly port: number,
    private readonly host: typeof HERE,
  ) {}

  /**
   * @param more Additional lines for the server's configuration file.
   * @param domain The server's JetStream domain.
   */
  static async start(more = '', port?: number, host = HERE, domain?: string, storage = '100MB'): Promise<NatsServer> {
    const server = new NatsServer(port ?? (await freePort()), host);
    const store = `jetstream { store_dir: "${join(server.folder, 'store')}", max_file_store: ${storage}${domain === undefined ? '' : `, domain: ${domain}`} }`;
    writeFileSync(server.file, `listen: "${host.ip}:${server.port}"\n${store}\n${more}\n`);
    try {
      await server.start();
    } catch (error) {
      await server[Symbol.asyncDispose]();
      throw error;
    }
    return server;
  }

  /** Starts three servers that form a cluster, and waits until JetStream has a leader. */
  static async cluster(host = HERE): Promise<NatsServer[]> {
    const routes = await Promise.all([0, 1, 2].map(async () => `${host.ip}:${await freePort()}`));
    const peers = `no_advertise: true, routes: [${routes.map((route) => `"nats://${route}"`)}]`;
    const settings = (route: string, index: number) =>
      `server_name: n${index}\ncluster { name: n, listen: "${route}", ${peers} }`;
    const servers = await Promise.all(
      routes.map((route, index) => NatsServer.start(settings(route, index), undefined, host)),
    );
    const hasLeader = () => servers.some(({ log }) => /new (JetStream cluster )?metadata leader/.test(log));
    await until(hasLeader, 'JetStream has a leader', 60_000).catch(async (error: unknown) => {
      await Promise.all(servers.map((server) => server[Symbol.asyncDispose]()));
      throw error;
    });
    return servers;
  }

  get url(): string {
    return `nats://${this.host.ip}:${this.port}`;
  }

  /** Starts the server process, also again after `kill`. */
  async start(): Promise<void> {
    const options = {
      env: { ...process.env, PATH: SERVER_PATH },
      stdio: ['ignore', 'pipe', 'pipe'] as ['ignore', 'pipe', 'pipe'],
    };
    const running = new RunningCommand(spawn(this.host.program, ['-c', this.file], options));
    this.running = running;
    await running.until(() => running.err.includes('Server is ready'), 'the server is ready');
  }

  async kill(): Promise<void> {
    await this.running?.kill('SIGKILL');
    this.running = undefined;
  }

  /** The log of the running server process. */
  get log(): string {
    return this.running?.err ?? '';
  }

  /** Copies the store. Returns a function that kills the server and starts it again with the copy. */
  saveStore(): () => Promise<void> {
    const [store, copy] = [join(this.folder, 'store'), join(this.folder, 'copy')];
    rmSync(copy, { recursive: true, force: true });
    cpSync(store, copy, { recursive: true });
    return async () => {
      await this.kill();
      rmSync(store, { recursive: true });
      cpSync(copy, store, { recursive: true });
      await this.start();
    };
  }

  /** Pauses or resumes the server. A paused server keeps its connections open but does not respond. */
  freeze(frozen: boolean): void {
    this.running?.child.kill(frozen ? 'SIGSTOP' : 'SIGCONT');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    rmSync(this.folder, { recursive: true, force: true });
  }
}
