import { spawn } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { RunningCommand } from './command.js';
import { freePort } from './process-system.js';
import { SERVER_PATH } from './requirements.js';
import { until } from './wait.js';

/** Debian's start script. The one on the PATH is a wrapper that switches to the system user and its directories. */
const DEBIAN_SCRIPT = '/usr/lib/rabbitmq/bin/rabbitmq-server';
const START_TIMEOUT_MS = 120_000;

/**
 * A RabbitMQ node on free loopback ports, with a temporary folder and its own `epmd`. The environment variable
 * `RABBITMQ_SERVER` selects the start script of another installation.
 */
export class RabbitMqServer implements AsyncDisposable {
  private readonly folder = mkdtempSync(join(tmpdir(), 'trunkline-rabbitmq-'));
  private readonly processes: RunningCommand[] = [];

  private constructor(readonly port: number) {}

  static async start(): Promise<RabbitMqServer> {
    const server = new RabbitMqServer(await freePort());
    try {
      await server.launch();
    } catch (error) {
      await server[Symbol.asyncDispose]();
      throw error;
    }
    return server;
  }

  private async launch(): Promise<void> {
    const { folder, port } = this;
    const script = process.env.RABBITMQ_SERVER ?? (existsSync(DEBIAN_SCRIPT) ? DEBIAN_SCRIPT : 'rabbitmq-server');
    const file = (name: string, text: string) => {
      writeFileSync(join(folder, name), text);
      return join(folder, name);
    };
    const epmdPort = await freePort();
    const env = {
      ...process.env,
      // Prefer the Erlang runtime that is installed next to the start script.
      PATH: process.env.RABBITMQ_SERVER === undefined ? SERVER_PATH : dirname(script) + delimiter + SERVER_PATH,
      HOME: folder,
      // This variable makes the start script exec the Erlang VM instead of forking.
      RUNNING_UNDER_SYSTEMD: 'yes',
      ERL_EPMD_PORT: String(epmdPort),
      ERL_EPMD_ADDRESS: '127.0.0.1',
      RABBITMQ_CONF_ENV_FILE: file('env.conf', ''),
      RABBITMQ_CONFIG_FILE: file('rabbitmq.conf', `listeners.tcp.1 = 127.0.0.1:${port}\nlog.file.level = critical\n`),
      RABBITMQ_ENABLED_PLUGINS_FILE: file('plugins', '[].\n'),
      RABBITMQ_NODENAME: `test${port}@localhost`,
      RABBITMQ_DIST_PORT: String(await freePort()),
      RABBITMQ_MNESIA_BASE: join(folder, 'mnesia'),
      RABBITMQ_LOG_BASE: join(folder, 'log'),
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: '-kernel inet_dist_use_interface {127,0,0,1}',
    };
    const run = async (program: string, args: readonly string[], listensOn: number) => {
      const running = new RunningCommand(spawn(program, args, { env, stdio: ['ignore', 'pipe', 'pipe'] }));
      this.processes.unshift(running);
      const isReady = () => {
        if (running.child.exitCode !== null) throw new Error(`${program} exited: ${running.out}${running.err}`);
        return isListening(listensOn);
      };
      await until(isReady, `${program} listens`, START_TIMEOUT_MS);
    };
    await run('epmd', ['-port', String(epmdPort), '-address', '127.0.0.1'], epmdPort);
    await run(script, [], port);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const running of this.processes) await running.kill('SIGKILL');
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

function isListening(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host: '127.0.0.1', port });
    socket.on('error', () => resolve(false));
    socket.on('connect', () => {
      socket.destroy();
      resolve(true);
    });
  });
}
