// Runs the dispatcher, the backend and Vite for development, and applies every edit.
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { createServer, type Plugin } from 'vite';
import { startDispatcher } from './dispatcher.ts';
import { logger } from './logger.ts';
import { developmentLogin } from './login.ts';

if (process.env.NODE_ENV === 'production') {
  console.error('npm run dev lets anyone log in as anyone, so it does not start with NODE_ENV=production.');
  process.exit(1);
}

const TRUNKLINE = fileURLToPath(new URL('cli/bin/trunkline.js', import.meta.resolve('trunkline/package.json')));
/** The files that can affect the dispatcher or the backend. Vite follows those of the page. */
const WATCHED = /^trunkline\.json$|^(?!(page|dev)[\\/]).*(?<!\.test)\.ts$/;

let backend: ChildProcess | undefined;
/** The end of the last step. Starting, applying an edit and stopping never overlap. */
let steps = Promise.resolve();
let isEditWaiting = false;
let isStopping = false;

/** Writes contract.json, and returns its text. The command runs in a new process, which has no cached modules. */
async function exportContract(): Promise<string> {
  const args = [TRUNKLINE, 'contract', 'contract.ts', 'contract.json'];
  const [code] = await once(spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'inherit'] }), 'exit');
  if (code !== 0) throw new Error('contract.ts could not be exported');
  return readFileSync('contract.json', 'utf8');
}

async function restartBackend(): Promise<void> {
  await stopBackend();
  const env = { ...process.env, TRUNKLINE_DISPATCHER: daemon.address };
  backend = spawn(process.execPath, ['backend/main.ts'], { env, stdio: 'inherit' });
  backend.on('exit', (code, signal) => {
    backend = undefined;
    const isExpected = code === 0 || signal === 'SIGTERM' || isStopping;
    // A reload can end the old backend's worker, and the same step then starts a new backend.
    if (!isExpected) steps = steps.then(reportMissingBackend);
  });
}

function reportMissingBackend(): void {
  if (backend === undefined) console.error('The backend has exited. Save a file to start it again.');
}

async function stopBackend(): Promise<void> {
  const running = backend;
  if (running === undefined) return;
  running.kill('SIGTERM');
  const timer = setTimeout(() => running.kill('SIGKILL'), 5000);
  await once(running, 'exit');
  clearTimeout(timer);
}

async function applyEdit(): Promise<void> {
  isEditWaiting = false;
  const contract = await exportContract();
  await daemon.reloadOrThrow();
  await restartBackend();
  if (contract === appliedContract) return;
  appliedContract = contract;
  console.log('Contract applied');
  // Vite has updated the page before the dispatcher knew the new contract.
  vite.ws.send({ type: 'full-reload' });
}

const followEdits: Plugin = {
  name: 'follow-edits',
  watchChange(file) {
    if (isEditWaiting || isStopping || !WATCHED.test(relative('.', file))) return;
    isEditWaiting = true;
    steps = steps.then(applyEdit).catch((error) => console.error(`The edit was not applied: ${error.message}`));
  },
};

async function stop(): Promise<void> {
  if (isStopping) return;
  isStopping = true;
  await steps;
  await Promise.all([stopBackend(), vite.close()]);
  await daemon.stop();
  process.exit();
}

function fail(error: Error): never {
  console.error(`Cannot start: ${error.message}`);
  process.exit(1);
}

let appliedContract = await exportContract().catch(fail);
const { daemon, backendToken, tokenFor } = await startDispatcher('data/development').catch(fail);
const vite = await createServer({
  clearScreen: false,
  customLogger: logger,
  plugins: [developmentLogin(tokenFor), followEdits],
  server: {
    host: '127.0.0.1',
    port: Number(process.env.PORT || 5173),
    proxy: { '^/trunkline$': { target: daemon.httpAddress, ws: true } },
    watch: { ignored: [resolve('data')] },
  },
});
await vite.listen();

for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, stop);
// Vite ends the process at SIGTERM without waiting for `stop`, and the backend must not outlive it.
process.on('exit', () => backend?.kill('SIGKILL'));
steps = steps.then(restartBackend);
console.log(`Page:       ${vite.resolvedUrls?.local[0]}
Console:    ${daemon.httpAddress}/#token=${backendToken}
Dispatcher: ${daemon.address}
Token:      ${backendToken}`);
