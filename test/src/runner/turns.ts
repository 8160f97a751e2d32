// Lets a batch run alone within one run of node:test, which has no option for that, so that there is one summary.
import { existsSync, writeFileSync } from 'node:fs';
import { basename } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

export const BATCH_NAME = 'batch.js';

/** Called by the reporter, which also learns of a process that has crashed. */
export function noteEnd(file: string): void {
  if (basename(file) === BATCH_NAME) writeFileSync(`${file}.ended`, '');
}

export async function waitForBatches(files: readonly string[]): Promise<void> {
  while (!files.every((file) => existsSync(`${file}.ended`))) await sleep(100);
}
