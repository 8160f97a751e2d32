import { totalmem } from 'node:os';
import { MIB } from '../options/units.js';
import type { JsonDocument } from './document.js';

/** Returns the memory of the container or the machine, in bytes. */
export function availableMemory(): number {
  // Without a container limit, `constrainedMemory` returns 0 or 2^64.
  return Math.min(process.constrainedMemory() || Number.POSITIVE_INFINITY, totalmem());
}

export function checkMemoryLimit(document: JsonDocument, limit = 0, available = Number.POSITIVE_INFINITY): void {
  if (limit <= available) return;
  document.warn(
    ['memory', 'limit'],
    `exceeds the ${Math.floor(available / MIB)} MiB of this machine or container, so the dispatcher can be killed before it applies backpressure; lower or remove it`,
  );
}
