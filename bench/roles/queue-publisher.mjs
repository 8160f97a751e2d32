import { setTimeout as pause } from 'node:timers/promises';
import { now } from '../lib/clock.mjs';
import { PublishWindow } from '../lib/publish-window.mjs';
import { loadQueueSystem } from '../lib/queue-system.mjs';

let client;
let publishWindow;

export async function open({ system, url }) {
  client = await (await loadQueueSystem(system)).connect(url);
}

export const create = ({ queue, groups }) => client.create(queue, groups);
export const remove = async ({ queue, groups }) => void (await client.remove(queue, groups));

/**
 * Measures confirmed messages per second for `ms` after a warm-up of `warmMs`, and this process's CPU time per message
 * in microseconds.
 */
export async function measure({ queue, size, inFlight, warmMs, ms }) {
  await start({ queue, size, inFlight });
  await pause(warmMs);
  const before = publishWindow.stored;
  const cpu = process.cpuUsage();
  const begin = now();
  await pause(ms);
  const seconds = (now() - begin) / 1e9;
  const { user, system } = process.cpuUsage(cpu);
  const count = publishWindow.stored - before;
  await publishWindow.stop();
  return { rate: count / seconds, count, total: publishWindow.stored, clientCpuUs: (user + system) / count };
}

/** Starts publishing and returns the start time. */
export async function start({ queue, size, inFlight, count = Number.POSITIVE_INFINITY, delayMs }) {
  const publish = await client.publisher(queue, delayMs);
  const begin = now();
  publishWindow = new PublishWindow(publish, Buffer.alloc(size, 1), inFlight, count);
  return begin;
}

/** Stops publishing, waits for all confirmations, and returns the number of published messages. */
export async function stop() {
  await publishWindow.stop();
  return publishWindow.stored;
}

export async function ended() {
  await publishWindow.ended();
  return now();
}
