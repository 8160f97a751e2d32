import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

const guard = new URL('end-with-parent.mjs', import.meta.url).href;
const trunkline = fileURLToPath(new URL('../../cli/bin/trunkline.js', import.meta.url));

/** Time between SIGTERM and SIGKILL when stopping a child process, in milliseconds. */
const KILL_TIMEOUT_MS = 5000;

/** Starts and stops the child processes of the demo. */
export class Children {
  #running = new Map();
  #stopping = false;
  #onLost;

  constructor(onLost) {
    this.#onLost = onLost;
    process.on('exit', () => {
      for (const child of this.#running.keys()) child.kill('SIGKILL');
    });
  }

  #spawn(name, args, [stdout, stderr], env = {}) {
    const child = spawn(process.execPath, ['--import', guard, ...args], {
      stdio: ['ignore', stdout, stderr, 'ipc'],
      env: { ...process.env, ...env },
    });
    const ended = once(child, 'exit').then(([code]) => {
      this.#running.delete(child);
      // Keep running without a provider that the user has killed, so that the console can show the outage.
      const wasKilled = name !== 'dispatcher' && !code;
      if (!this.#stopping && !wasKilled) this.#onLost(`the ${name} exited unexpectedly`);
    });
    this.#running.set(child, ended);
    return child;
  }

  /** Starts a provider script from this directory. */
  start(name, script, args) {
    return this.#spawn(name, [fileURLToPath(new URL(script, import.meta.url)), ...args], ['inherit', 'inherit']);
  }

  /** Starts the dispatcher, logging to a file. Resolves with its addresses once it has started. */
  async startDispatcher(config, log, env) {
    const file = openSync(log, 'a');
    const child = this.#spawn('dispatcher', [trunkline, 'dispatcher', '--config', config], ['pipe', file], env);
    closeSync(file);
    let printed = '';
    child.stdout.setEncoding('utf8').on('data', (text) => {
      printed += text;
    });
    for (;;) {
      const text = await readFile(log, 'utf8');
      const lines = text.split('\n').filter((line) => line.endsWith('}'));
      const entries = lines.map((line) => JSON.parse(line));
      if (entries.some(({ msg }) => msg === 'dispatcher started')) {
        const { address } = entries.find(({ msg }) => msg === 'listening');
        const http = entries.find(({ msg }) => msg === 'HTTP port open')?.http;
        // The link can arrive after the log line, and a dispatcher with configured credentials prints none.
        return { address, http, consoleUrl: () => /^Console: (\S+)\n/m.exec(printed)?.[1] ?? http };
      }
      if (child.exitCode !== null || child.signalCode !== null) throw new Error(startupError(text));
      await pause(20);
    }
  }

  /** Sends SIGTERM to all children, and SIGKILL to any that do not exit in time. */
  async stop() {
    this.#stopping = true;
    const all = [...this.#running];
    for (const [child] of all) child.kill('SIGTERM');
    const killer = setTimeout(() => {
      for (const [child] of all) child.kill('SIGKILL');
    }, KILL_TIMEOUT_MS);
    await Promise.all(all.map(([, ended]) => ended));
    clearTimeout(killer);
  }
}

function startupError(log) {
  const errors = log.split('\n').filter((line) => line !== '' && !line.startsWith('{'));
  const hint = /ADDRESS_IN_USE|STORE_LOCKED/.test(log)
    ? '\nAnother demo or dispatcher is already running. Stop it, or use --config FILE with a different address.'
    : '';
  return `the dispatcher did not start\n${errors.join('\n')}${hint}`;
}
