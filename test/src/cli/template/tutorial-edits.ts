import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { read } from '../../docs/repository.js';
import { patched } from '../../docs/steps.js';

export function edit(file: string, change: (text: string) => string): void {
  writeFileSync(file, change(readFileSync(file, 'utf8')));
}

/** Makes the edits of the tutorial's section "Add a service" in an application. */
export function applyTutorialEdits(folder: string): void {
  const edits = [...read('docs/tutorial.md').matchAll(/In `(\S+)`:\n\n```diff\n(.*?)^```/gms)];
  assert.equal(edits.length, 4);
  for (const [, file, diff] of edits) edit(join(folder, file!), (text) => patched(text, diff!));
}
