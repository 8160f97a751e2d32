// Watchdog process that stops the servers and removes their files if the benchmark is killed.
import { rmSync } from 'node:fs';

const groups = new Set();
let folder;

process.on('message', ({ started, stopped, scratch }) => {
  if (started !== undefined) groups.add(started);
  if (stopped !== undefined) groups.delete(stopped);
  if (scratch !== undefined) folder = scratch;
});
process.on('disconnect', () => {
  for (const pid of groups) {
    try {
      process.kill(-pid, 'SIGKILL');
    } catch {
      // The process group has already exited.
    }
  }
  if (folder !== undefined) rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});
