// The program of the process in which a dispatcher runs its sources. `supervisor.ts` starts it.
import { rmSync } from 'node:fs';
import { dirname } from 'node:path';
import type { Log } from '@trunkline/proto';
import { collectAll } from '@trunkline/proto/internal/node';
import { bind, collectGarbageEarly } from '@trunkline/publisher';
import { MIB } from '../../options/units.js';
import type { FromSourcesProcess, ToSourcesProcess } from '../supervisor.js';
import { reportMemory } from './memory-reporter.js';
import { SourceRunner } from './runner.js';

/** Time after which the process exits even if a command has not ended. The command's watchdog then stops it. */
const EXIT_WITHIN_MS = 8000;

function send(message: FromSourcesProcess): void {
  // A failed send means that the dispatcher has exited, which the `disconnect` event reports.
  if (process.connected) process.send?.(message, undefined, undefined, () => {});
}

const logAt = (level: keyof Log) => (fields: object, message: string) => send({ type: 'log', level, fields, message });
const log: Log = { debug: () => {}, info: logAt('info'), warn: logAt('warn'), error: logAt('error') };

let runner: Promise<SourceRunner> | undefined;
let running: SourceRunner | undefined;
let directory: string | undefined;

async function start({ socket, definition }: ToSourcesProcess & { type: 'start' }): Promise<SourceRunner> {
  directory = dirname(socket);
  const provider = await bind(`ipc://${socket}`, { name: 'sources', log });
  const started = new SourceRunner(provider, log);
  started.update(definition);
  running = started;
  send({ type: 'ready' });
  // The dispatcher may have exited before this program could listen for `disconnect`.
  if (!process.connected) orphaned();
  return started;
}

function releaseMemory(started: SourceRunner): void {
  if (started.forgetUnused() >= MIB) collectAll();
}

async function stop(): Promise<void> {
  setTimeout(() => process.exit(), EXIT_WITHIN_MS);
  await (await runner)?.close();
  process.exit();
}

/** Cleans up after a dispatcher that was killed, and so could not remove the directory itself. */
function orphaned(): void {
  if (directory !== undefined) rmSync(directory, { recursive: true, force: true });
  void stop();
}

collectGarbageEarly();
reportMemory(
  () => running?.hasStreams === true,
  (usage) => send({ type: 'memory', usage }),
);
process.on('message', (message: ToSourcesProcess) => {
  if (message.type === 'start') runner = start(message);
  else if (message.type === 'update') void runner?.then((started) => started.update(message.definition));
  else if (message.type === 'memory low') void runner?.then(releaseMemory);
  else send({ type: 'pong' });
});
process.on('disconnect', orphaned);
process.on('SIGTERM', () => void stop());
// A terminal sends these signals to the dispatcher too, which needs its sources until it has drained.
for (const signal of ['SIGINT', 'SIGHUP']) process.on(signal, () => {});
