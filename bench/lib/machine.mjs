import { execFileSync } from 'node:child_process';
import { closeSync, fdatasyncSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs';
import { createRequire } from 'node:module';
import { cpus, loadavg, release, totalmem, type } from 'node:os';
import { join } from 'node:path';
import { findProgram, scratch } from './processes.mjs';
import { median } from './rounds.mjs';

const require = createRequire(import.meta.url);
/** Clock ticks per second in `/proc` on all common Linux machines. */
const TICKS_PER_SECOND = 100;

export function machine() {
  const processors = cpus();
  return {
    cpu: processors[0]?.model ?? 'unknown',
    cores: processors.length,
    memoryGiB: Math.round(totalmem() / 2 ** 30),
    system: `${type()} ${release()}`,
    node: process.version,
    zeromq: packageVersion('zeromq'),
    /** One-minute load average, which shows how busy the machine was before the run. */
    load: Math.round(loadavg()[0] * 10) / 10,
  };
}

/**
 * Starts measuring steal time, the CPU time that the host of a virtual machine gives to other guests. The returned
 * function reports the share since the start, or undefined if the operating system does not provide it.
 */
export function watchStealTime() {
  const times = () => {
    try {
      const [, ...ticks] = readFileSync('/proc/stat', 'utf8').split('\n', 1)[0].trim().split(/\s+/).map(Number);
      // The columns are user, nice, system, idle, iowait, irq, softirq and steal. Later columns are included in user
      // and nice.
      return { all: ticks.slice(0, 8).reduce((sum, each) => sum + each, 0), stolen: ticks[7] };
    } catch {
      return undefined;
    }
  };
  const before = times();
  return () => {
    const now = times();
    if (before === undefined || now === undefined) return undefined;
    return (now.stolen - before.stolen) / Math.max(1, now.all - before.all);
  };
}

/** Measures the median time to flush 26 kB appended to a file in the temporary folder, in milliseconds. */
export function flushMs() {
  const file = openSync(join(scratch(), 'flush'), 'a');
  const bytes = new Uint8Array(26_000);
  const times = Array.from({ length: 100 }, () => {
    writeSync(file, bytes);
    const begin = performance.now();
    fdatasyncSync(file);
    return performance.now() - begin;
  });
  closeSync(file);
  return Math.round(median(times) * 1000) / 1000;
}

export function packageVersion(name) {
  const paths = require.resolve.paths(name) ?? [];
  for (const path of paths) {
    try {
      return JSON.parse(readFileSync(`${path}/${name}/package.json`, 'utf8')).version;
    } catch {}
  }
  return 'unknown';
}

/**
 * Runs a program and returns the first version number in its output.
 * @throws NotInstalledError if the program is not found.
 */
export function programVersion(program, args) {
  const text = execFileSync(findProgram(program), args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });
  return /\d+\.\d+(\.\d+)?/.exec(text)?.[0] ?? 'unknown';
}

/** Returns the resident memory of a process in bytes, or undefined if `/proc` is unavailable. */
export function residentBytes(pid, field = 'VmRSS') {
  try {
    const kilobytes = new RegExp(`^${field}:\\s+(\\d+) kB`, 'm').exec(readFileSync(`/proc/${pid}/status`, 'utf8'));
    return kilobytes === null ? undefined : Number(kilobytes[1]) * 1024;
  } catch {
    return undefined;
  }
}

/** Returns a process's parent, its CPU ticks and those of its reaped children, or undefined if it cannot be read. */
function processStat(pid) {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    const fields = stat
      .slice(stat.lastIndexOf(')') + 2)
      .split(' ')
      .map(Number);
    return { pid, parent: fields[1], ticks: fields[11] + fields[12], reapedTicks: fields[13] + fields[14] };
  } catch {
    return undefined;
  }
}

/** Returns the CPU time that a process has used in seconds, or undefined if `/proc` is unavailable. */
export function cpuSeconds(pid) {
  const stat = processStat(pid);
  return stat === undefined ? undefined : stat.ticks / TICKS_PER_SECOND;
}

/** Like `cpuSeconds`, but includes all descendants of the process. Unlike `cpuOf`, it counts threads that have exited. */
export function treeCpuSeconds(rootPid) {
  const root = processStat(rootPid);
  if (root === undefined) return undefined;
  const all = readdirSync('/proc').map(Number).filter(Number.isInteger).map(processStat);
  const total = ({ pid, ticks, reapedTicks }) =>
    all.filter((each) => each?.parent === pid).reduce((sum, child) => sum + total(child), ticks + reapedTicks);
  return total(root) / TICKS_PER_SECOND;
}

/** Runs `action`, and returns its result and the CPU time of the processes meanwhile, in seconds. */
export async function cpuOf(pids, action) {
  const before = pids.map(threadTimes);
  const value = await action();
  let seconds = 0;
  for (const [index, pid] of pids.entries()) {
    for (const [thread, time] of threadTimes(pid)) seconds += time - (before[index].get(thread) ?? 0);
  }
  return { value, seconds };
}

/** Returns the CPU time of each thread in seconds. The scheduler's count is exact, unlike the ticks of `cpuSeconds`. */
function threadTimes(pid) {
  const times = new Map();
  try {
    for (const thread of readdirSync(`/proc/${pid}/task`)) {
      times.set(thread, Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10) / 1e9);
    }
  } catch {
    // A thread has exited, or the system has no `/proc`.
  }
  return times;
}

export function childrenOf(pid) {
  return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ').filter(Boolean).map(Number);
}

/** Runs `action` and returns its result together with the share of one core that the process used meanwhile. */
export async function cpuShare(pid, action) {
  const before = cpuSeconds(pid);
  const begin = process.hrtime.bigint();
  const value = await action();
  const after = cpuSeconds(pid);
  const seconds = Number(process.hrtime.bigint() - begin) / 1e9;
  return { value, cpu: before === undefined || after === undefined ? undefined : (after - before) / seconds };
}
