// Samplers for Linux system metrics from /proc. Each subscription gets its own sampler. A call returns one entry per
// item (such as a core or disk), measured since the previous call. The first call returns the averages since boot,
// so that a table is complete at once.

import { existsSync, readFileSync } from 'node:fs';

const read = (name) => readFileSync(`/proc/${name}`, 'utf8').trimEnd().split('\n');
const round = (value) => Math.round(value * 100) / 100;

/** Creates a sampler that converts monotonic counters to rates per second, by key. */
function rates(readCounters) {
  let before;
  let then = performance.now() - 1000 * Number.parseFloat(read('uptime')[0]);
  return () => {
    const now = performance.now();
    const seconds = (now - then) / 1000;
    const counters = new Map(readCounters());
    const entries = [];
    for (const [key, values] of seconds > 0 ? counters : []) {
      if (before?.has(key) === false) continue;
      const increase = (name) => values[name] - (before?.get(key)[name] ?? 0);
      const perSecond = Object.keys(values).map((name) => [name, round(increase(name) / seconds)]);
      entries.push({ key, ...Object.fromEntries(perSecond) });
    }
    before = counters;
    then = now;
    return entries;
  };
}

/** Samples CPU utilization in percent, for all cores (key "all") and for each core (keyed by number). */
function cpu() {
  const readTimes = () =>
    read('stat')
      .filter((line) => line.startsWith('cpu'))
      .map((line) => {
        const [name, ...fields] = line.split(/\s+/);
        // The last two fields, the guest times, are already included in the user times.
        const times = fields.slice(0, 8).map(Number);
        const idle = times[3] + times[4];
        const total = times.reduce((sum, time) => sum + time, 0);
        return [name === 'cpu' ? 'all' : name.slice(3), { idle, total }];
      });
  let before = new Map();
  return () => {
    const times = new Map(readTimes());
    const entries = [];
    for (const [key, { idle, total }] of times) {
      const old = before.get(key) ?? { idle: 0, total: 0 };
      const passed = total - old.total;
      if (passed > 0) entries.push({ key, busy: round(100 * (1 - (idle - old.idle) / passed)) });
    }
    before = times;
    return entries;
  };
}

/** Samples memory usage, in MiB. */
function memory() {
  return () => {
    const kilobytes = Object.fromEntries(
      read('meminfo').map((line) => {
        const [name, value] = line.split(/:\s+/);
        return [name, Number.parseInt(value, 10)];
      }),
    );
    const mebibytes = (name) => Math.round((kilobytes[name] ?? 0) / 1024);
    const total = mebibytes('MemTotal');
    const available = mebibytes('MemAvailable');
    return [{ total, available, used: total - available, usedPercent: round((100 * (total - available)) / total) }];
  };
}

function load() {
  return () => {
    const [one, five, fifteen, tasks] = read('loadavg')[0].split(' ');
    const [running, all] = tasks.split('/').map(Number);
    return [{ load1: Number(one), load5: Number(five), load15: Number(fifteen), running, tasks: all }];
  };
}

const SECTOR_BYTES = 512;

/** Samples the bytes and operations per second of each disk. Partitions are excluded. */
function disks() {
  return rates(() =>
    read('diskstats')
      .map((line) => line.trim().split(/\s+/))
      .filter(([, , name]) => existsSync(`/sys/block/${name}`) && !/^(loop|ram)/.test(name))
      .map(([, , name, ...fields]) => [
        name,
        {
          readBytes: fields[2] * SECTOR_BYTES,
          writtenBytes: fields[6] * SECTOR_BYTES,
          operations: +fields[0] + +fields[4],
        },
      ]),
  );
}

/** Samples the bytes and packets per second of each network interface. */
function network() {
  return rates(() =>
    read('net/dev')
      .slice(2)
      .map((line) => line.split(':'))
      .map(([name, counters]) => {
        const fields = counters.trim().split(/\s+/).map(Number);
        return [
          name.trim(),
          { receivedBytes: fields[0], receivedPackets: fields[1], sentBytes: fields[8], sentPackets: fields[9] },
        ];
      }),
  );
}

/** Pairs of service code and sampler factory, for the services with one entry per key. */
export const tableSamplers = [
  [2001, cpu],
  [2004, disks],
  [2005, network],
];

/** The same for the services with a single entry. */
export const valueSamplers = [
  [2002, memory],
  [2003, load],
];
