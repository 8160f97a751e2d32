import { setImmediate as nextTurn } from 'node:timers/promises';
import { MessageChannel, parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads';
import { TrunklineError } from '@trunkline/proto/errors';
import type { Chunk } from '../../queues/storage/store.js';
import { openingFault, StoreDatabase } from './database.js';
import { faultOf } from './faults.js';
import { Mailbox } from './mailbox.js';
import type { CommitRequest, Fault, StoreReply, StoreRequest, WorkerData } from './messages.js';

/** Interval between housekeeping steps while commits are arriving, in milliseconds. */
const STEP_EVERY = 20;
const IDLE_STEP_EVERY = 1;

const port = parentPort!;
/**
 * A deliberately closed message port, used as a trick to free memory: a buffer transferred to it is released at once,
 * without waiting for garbage collection.
 */
const { port1: nowhere } = new MessageChannel();
nowhere.close();
const options = workerData as WorkerData;
const mailbox = new Mailbox(options.memory);
/** ID of the last request that was taken from the mailbox. */
let lastId = 0;
/** The requests that the event loop has taken from the port while `serve` was waiting. */
const delivered: StoreRequest[] = [];
let database: StoreDatabase | undefined;
let failures = 0;
let lastFault: Fault | undefined;
let commits = 0;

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

function commit(request: CommitRequest): void {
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
  port.postMessage(id);
  // Free the written message buffers now, by transferring them to a closed port. This thread collects garbage so rarely
  // that tens of megabytes would otherwise accumulate.
  const buffers = buffersOf(request.commit.append);
  if (buffers.length > 0) nowhere.postMessage(undefined, buffers);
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

function handle(request: StoreRequest): void {
  if (request.kind === 'commit') commit(request);
  else if (request.kind === 'read') {
    respond(request.id, 'reading', () => opened().read(request.queue, request.from, request.max, request.only));
  } else if (request.kind === 'usage') respond(request.id, 'checking disk usage', () => opened().usage());
  else if (request.kind === 'probe') respond(request.id, 'storing', () => opened().probe());
  else if (request.kind === 'pin') respond(request.id, 'starting the backup', () => opened().pin());
  else if (request.kind === 'unpin') respond(request.id, 'ending the backup', () => opened().unpin());
  else if (request.kind === 'readPinned') {
    respond(request.id, 'reading the backup', () => opened().readPinned(request.offset, request.length));
  } else if (request.kind === 'open') open(request.id);
  else respond(request.id, 'closing', () => database?.close());
}

function takeRequest(): StoreRequest {
  const slot = mailbox.slotFor(++lastId);
  if (slot.id === lastId) return slot.read();
  return delivered.shift() ?? receiveMessageOnPort(port)!.message;
}

/**
 * Handles requests until the store is closed. Housekeeping runs between them in small steps: periodically while commits
 * arrive, and continuously while idle.
 */
async function serve(): Promise<void> {
  for (let period = STEP_EVERY; ;) {
    const commitsBefore = commits;
    const stepAt = performance.now() + period;
    for (let left = period; left > 0; left = stepAt - performance.now()) {
      if (!mailbox.waitAfter(lastId, left)) continue;
      const request = takeRequest();
      handle(request);
      if (request.kind === 'close') return;
    }
    const quiet = commits === commitsBefore;
    const more = database?.housekeep(quiet) ?? false;
    period = quiet && more ? IDLE_STEP_EVERY : STEP_EVERY;
    // Native objects, such as collected statements, are freed only in the event loop.
    await nextTurn();
    if (quiet && !more) await mailbox.sleepAfter(lastId);
  }
}

port.on('message', (request: StoreRequest) => delivered.push(request));
await serve();
port.close();
