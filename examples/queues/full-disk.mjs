// Demonstrates a full disk: `node examples/queues/full-disk.mjs`. Publishing is rejected with STORE_FULL, deliveries
// and acknowledgements continue, and publishing resumes automatically once space is free.
//
// The data directory is a 32 MiB tmpfs in a private mount namespace, which requires root or a system that allows
// `unshare -r`. Exits with 1 if a check fails, and with 2 if mounting is not permitted.
import { spawnSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, rmSync, statfsSync, writeFileSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Daemon } from '@trunkline/dispatcher';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { pino } from 'pino';

const CODE = 4001;
const BODY = Buffer.alloc(100_000, 'x');
const [folder] = process.argv.slice(2);

if (folder === undefined) process.exit(runOnSmallDisk());

/** Runs this script again in a mount namespace with a 32 MiB tmpfs. */
function runOnSmallDisk() {
  const directory = mkdtempSync(join(tmpdir(), 'trunkline-full-'));
  const namespaces = process.getuid?.() === 0 ? ['-m'] : ['-r', '-m'];
  const mount = 'mount -t tmpfs -o size=32m none "$2"';
  const run = (command, stdio) => {
    const args = [...namespaces, 'sh', '-c', command, process.execPath, fileURLToPath(import.meta.url), directory];
    return spawnSync('unshare', args, { stdio });
  };
  try {
    if (run(mount, 'ignore').status !== 0) {
      console.error('cannot mount a tmpfs: run this example as root on Linux');
      return 2;
    }
    return run(`${mount} && exec "$0" "$1" "$2"`, 'inherit').status ?? 1;
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

const startedAt = performance.now();
function log(text) {
  console.log(`${((performance.now() - startedAt) / 1000).toFixed(2).padStart(6)} s  ${text}`);
}

async function until(condition, what) {
  for (const deadline = performance.now() + 20_000; !(await condition()); await pause(20)) {
    if (performance.now() > deadline) throw new Error(`timed out waiting until ${what}`);
  }
}

/** Fills all remaining disk space. */
function fill(file) {
  const open = openSync(file, 'a');
  for (const size of [65536, 4096, 1]) {
    try {
      for (;;) writeSync(open, Buffer.alloc(size));
    } catch (error) {
      if (error.code !== 'ENOSPC') throw error;
    }
  }
  closeSync(open);
}

const file = join(folder, 'trunkline.json');
const filler = join(folder, 'filler');
writeFileSync(
  file,
  JSON.stringify({
    listen: ['tcp://127.0.0.1:0'],
    // The consumer holds its messages for as long as filling the disk takes.
    services: [{ code: CODE, kind: 'queue' }],
    dataDirectory: 'data',
  }),
);
const daemon = await Daemon.start({ file, log: pino({}, { write: () => {} }) });
const [address] = daemon.dispatcher.addresses;
log(`dispatcher at ${address}, data directory on a 32 MiB disk`);
// The publisher and the consumer share a connection, to show that rejected publishes do not block acknowledgements.
const client = await connect(address);
const publisher = await connectPublisher(client.connection);
const confirmed = new Set();
const refusals = new Map();
let number = 0;

async function publish() {
  number++;
  try {
    confirmed.add(await publisher.publish(CODE, BODY, { key: `${number}` }));
    return undefined;
  } catch (error) {
    refusals.set(error.code, (refusals.get(error.code) ?? 0) + 1);
    return error;
  }
}

// The consumer holds its messages unacknowledged until the disk is full.
const held = [];
const consumer = client.consume(CODE, { group: 'g', window: 50, ack: 'manual' }, (message) => held.push(message));
await consumer.accepted();
let refusal;
while (refusal === undefined) refusal = await publish();
log(`${confirmed.size} messages of 100 kB stored, then rejected: ${refusal.code}: ${refusal.message}`);
fill(filler);
log(`disk filled: ${statfsSync(folder).bavail} blocks free`);
for (let round = 0; round < 20; round++) await publish();
log(`20 more publishes rejected: ${[...refusals].map(([code, count]) => `${count} × ${code}`).join(', ')}`);

await until(() => held.length === 50, 'the window is full');
let acked = 0;
const ack = async (count) => {
  await Promise.all(held.splice(0, count).map((message) => message.ack()));
  acked += count;
};
await ack(10);
log('10 acknowledgements stored although the disk is full');
await until(() => held.length === 50, 'deliveries continue');
log('10 more messages were delivered meanwhile');
const stillFull = await publish();
log(stillFull === undefined ? 'a publish was stored' : `publishing is still rejected: ${stillFull.code}`);

rmSync(filler);
log('filler file deleted: disk space is available again');
let tries = 0;
await until(async () => {
  tries++;
  return (await publish()) === undefined;
}, 'publishing resumes');
log(`publishing resumed automatically on attempt ${tries}`);
await until(async () => {
  await ack(held.length);
  return acked === confirmed.size;
}, 'all messages are acknowledged');
const [queue] = await client.queues.list();
log(`all ${acked} confirmed messages delivered and acknowledged; ${queue.messages} are left`);
const failed = queue.last !== confirmed.size || refusals.get('STORE_FULL') !== number - confirmed.size;
log(
  failed
    ? `FAILED: ${queue.last} are stored, ${confirmed.size} were confirmed`
    : 'no confirmed message was lost, and no rejected message was stored',
);
await consumer.stop();
await Promise.all([client.close(), publisher.close()]);
await daemon.stop();
process.exitCode = failed ? 1 : 0;
