import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';
import { root } from '../../docs/repository.js';
import type { Outcome, Step } from './steps.js';

/** A sequence with the outcomes that RabbitMQ 3.13 produced for it. */
export interface RecordedSequence {
  readonly seed: number;
  readonly steps: readonly Step[];
  readonly expected: readonly Outcome[];
}

const FILE = join(root, 'test', 'fixtures', 'rabbitmq-3.13-sequences.json.gz');

export function readRecording(): RecordedSequence[] {
  return JSON.parse(gunzipSync(readFileSync(FILE)).toString());
}

export function writeRecording(sequences: readonly RecordedSequence[]): void {
  writeFileSync(FILE, gzipSync(JSON.stringify(sequences), { level: 9 }));
}
