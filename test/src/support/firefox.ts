import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { WebSocket } from 'ws';
import { until } from './wait.js';

/** Without name resolution and a proxy, the browser's background services reach no other host. */
const PREFERENCES = 'user_pref("network.dns.disabled", true);\nuser_pref("network.proxy.type", 0);\n';

/** Starts a headless Firefox, which is controlled through WebDriver BiDi and killed when the test ends. */
export async function startFirefox(t: TestContext) {
  const folder = await mkdtemp(join(tmpdir(), 'trunkline-firefox-'));
  await writeFile(join(folder, 'user.js'), PREFERENCES);
  const args = ['--headless', '--no-remote', '--profile', folder, '--remote-debugging-port', '0'];
  const child = spawn('firefox-esr', args, {
    env: { ...process.env, HOME: folder },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const ended = once(child, 'exit');
  t.after(async () => {
    child.kill('SIGKILL');
    await ended;
    await rm(folder, { recursive: true, force: true, maxRetries: 10 });
  });
  let stderr = '';
  child.stderr.on('data', (text) => {
    stderr += text;
  });
  const address = () => /BiDi listening on (ws:\S+)\s/.exec(stderr)?.[1];
  await until(() => address() !== undefined, 'Firefox has started', 120_000);
  const socket = new WebSocket(`${address()}/session`).on('error', () => {});
  await once(socket, 'open');
  const replies = new EventEmitter();
  socket.on('message', (data) => {
    const reply = JSON.parse(String(data));
    replies.emit(String(reply.id), reply);
  });
  let id = 0;
  const call = async (method: string, params: object) => {
    socket.send(JSON.stringify({ id: ++id, method, params }));
    const [{ result, message }] = await once(replies, String(id), { signal: AbortSignal.timeout(120_000) });
    if (result === undefined || result.type === 'exception') throw new Error(message ?? result.exceptionDetails.text);
    return result;
  };
  await call('session.new', { capabilities: {} });
  return {
    /** @param first Script to run before the page's own scripts. */
    async open(url: string, first: string) {
      const { context } = await call('browsingContext.create', { type: 'tab' });
      await call('script.addPreloadScript', { functionDeclaration: `() => { ${first} }`, contexts: [context] });
      await call('browsingContext.navigate', { context, url, wait: 'none' });
      /** Evaluates an expression with a primitive result. */
      const run = async (expression: string): Promise<unknown> =>
        (await call('script.evaluate', { expression, target: { context }, awaitPromise: true })).result.value;
      return { run };
    },
  };
}
