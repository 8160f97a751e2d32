import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { findProgram, NotInstalledError, scratch } from '../lib/processes.mjs';
import nats from './nats.mjs';

const source = fileURLToPath(new URL('../native/nats-client.c', import.meta.url));
const REMEDY = 'run "apt-get install gcc libc6-dev libnats-dev"';

let program;

/** NATS with its C client, so that no Node.js process limits the throughput. */
export default {
  name: 'nats-c',
  title: 'NATS, C client',
  get client() {
    return `libnats ${libraryVersion()}`;
  },
  warning: nats.warning,

  version() {
    const version = nats.version();
    compile();
    return version;
  },

  start: () => nats.start(),
  worker: (role) => new NativeWorker(role),
};

/** @throws NotInstalledError if the compiler or the library's headers are missing. */
function libraryVersion() {
  const input = '#include <nats/nats.h>\nNATS_VERSION_STRING\n';
  const { status, stdout } = spawnSync(findProgram('cc', REMEDY), ['-E', '-P', '-'], { input, encoding: 'utf8' });
  if (status !== 0) throw new NotInstalledError(`the NATS C library is not installed; ${REMEDY}`);
  return JSON.parse(stdout.trim().split('\n').at(-1));
}

/** Compiles the client into the temporary folder on the first call, and returns its path. */
function compile() {
  if (program === undefined) {
    libraryVersion();
    const file = join(scratch(), 'nats-client');
    execFileSync(findProgram('cc'), ['-O2', '-pthread', source, '-o', file, '-lnats']);
    program = file;
  }
  return program;
}

/** A process of the C client. It has the interface of `Worker`, with the calls that measure throughput. */
class NativeWorker {
  #role;
  #child;
  #answers;
  #exited;

  constructor(role) {
    this.#role = role;
    this.#child = spawn(compile(), { detached: true, stdio: ['pipe', 'pipe', 'inherit'] });
    this.#exited = new Promise((resolve) => this.#child.once('close', resolve).once('error', resolve));
    // A write fails if the process has exited, which `#command` reports.
    this.#child.stdin.on('error', () => {});
    this.#answers = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
  }

  get pid() {
    return this.#child.pid;
  }

  async call(name, { url, channels, size, ms } = {}) {
    // A sender is ready as soon as it is connected.
    if (name === 'ready') return undefined;
    if (name !== 'open') return this.#command(name, size ?? ms);
    for (const channel of channels) await this.#command(this.#role === 'sender' ? 'send' : 'receive', url, channel);
    return undefined;
  }

  async #command(...words) {
    this.#child.stdin.write(`${words.join(' ').trim()}\n`);
    const { done, value } = await this.#answers.next();
    if (done) throw new Error(`${this.#role} process of the C client has exited`);
    return JSON.parse(value);
  }

  async stop() {
    this.#child.kill('SIGKILL');
    await this.#exited;
  }
}
