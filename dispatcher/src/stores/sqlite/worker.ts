import { MessageChannel, parentPort, workerData } from 'node:worker_threads';
import { TrunklineError } from '@trunkline/proto/errors';
import type { Chunk } from '../../queues/storage/store.js';
import { openingFault, StoreDatabase } from './database.js';
import { faultOf } from './faults.js';
import type { Fault, SqliteOptions, StoreReply, StoreRequest } from './messages.js';

/** Interval between housekeeping steps while commits are arriving, in milliseconds. */
const STEP_EVERY = 20;

const port = parentPort!;
/**
 * A deliberately closed message port, used as a trick to free memory: a buffer transferred to it is released at once,
 * without waiting for garbage collection.
 */
const { port1: nowhere } = new MessageChannel();
nowhere.close();
const options = workerData as SqliteOptions;
let database: StoreDatabase | undefined;
let failures = 0;
let lastFault: Fault | undefined;
let commits = 0;
let commitsAtStep = 0;
let next: NodeJS.Timeout | undefined;

function sendReply(reply: StoreReply, transfer: ArrayBuffer[] = []): void {
  port.postMessage(reply, transfer);
}

function buffersOf(chunks: readonly Pick<Chunk, 'bytes'>[]): ArrayBuffer[] {
  return chunks
    .map(({ bytes }) => bytes)
    .filter(({ buffer, byteLength }) => buffer instanceof ArrayBuffer && buffer.byteLength === byteLength)
    .map(({ buffer }) => buffer as ArrayBuffer);
}

function open(id: number): void {
  try {
    database = new StoreDatabase(options);
    const contents = database.load(options.directory);
    sendReply({ id, value: contents }, buffersOf(contents.records.map((bytes) => ({ bytes }))));
    scheduleHousekeeping();
  } catch (error) {
    const fault = openingFault(error, options.directory);
    try {
      database?.close();
    } catch {
      // Ignore the close error and report the original failure.
    }
    database = undefined;
    sendReply({ id, fault });
  }
}

function commit(request: StoreRequest & { kind: 'commit' }): void {
  const { id } = request;
  try {
    if (request.failures === failures) opened().commit(request.commit);
  } catch (error) {
    failures++;
    lastFault = faultOf(error, 'storing');
  }
  if (request.failures !== failures) {
    sendReply({ id, fault: lastFault!, failures });
    return;
  }
  sendReply({ id, value: undefined });
  // Free the written message buffers now, by transferring them to a closed port. This thread collects garbage so rarely
  // that tens of megabytes would otherwise accumulate.
  nowhere.postMessage(undefined, buffersOf(request.commit.append));
  database?.afterCommit();
  commits++;
}

function opened(): StoreDatabase {
  if (database === undefined) throw new TrunklineError('STORE_FAILED', 'the store is not open');
  return database;
}

function respond(id: number, doing: string, run: () => unknown): void {
  try {
    const value = run();
    sendReply({ id, value }, Array.isArray(value) ? buffersOf(value) : []);
  } catch (error) {
    sendReply({ id, fault: faultOf(error, doing) });
  }
}

/**
 * Schedules housekeeping, which runs in small steps: periodically while commits arrive, and continuously while idle.
 */
function scheduleHousekeeping(): void {
  next ??= setTimeout(housekeep, STEP_EVERY);
}

function housekeep(): void {
  const quiet = commits === commitsAtStep;
  commitsAtStep = commits;
  const more = database?.housekeep(quiet) ?? false;
  next = more || !quiet ? setTimeout(housekeep, quiet ? 0 : STEP_EVERY) : undefined;
}

port.on('message', (request: StoreRequest) => {
  if (request.kind === 'commit') commit(request);
  else if (request.kind === 'read') {
    respond(request.id, 'reading', () => opened().read(request.queue, request.from, request.max));
  } else if (request.kind === 'usage') respond(request.id, 'checking disk usage', () => opened().usage());
  else if (request.kind === 'probe') respond(request.id, 'storing', () => opened().probe());
  else if (request.kind === 'pin') respond(request.id, 'starting the backup', () => opened().pin());
  else if (request.kind === 'unpin') respond(request.id, 'ending the backup', () => opened().unpin());
  else if (request.kind === 'readPinned') {
    respond(request.id, 'reading the backup', () => opened().readPinned(request.offset, request.length));
  } else if (request.kind === 'open') open(request.id);
  else {
    clearTimeout(next);
    respond(request.id, 'closing', () => database?.close());
    database = undefined;
    port.close();
    return;
  }
  scheduleHousekeeping();
});
