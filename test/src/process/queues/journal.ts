import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ProcessSystem } from '../../support/process-system.js';
import type { Child } from '../../support/processes/child.js';
import type { QueueLedger } from './ledger.js';
import { CODE } from './members.js';

/** A file in which consumer processes log their deliveries and acknowledgements. */
export class Journal {
  readonly file: string;

  constructor(system: ProcessSystem) {
    this.file = join(system.folder, 'journal');
    appendFileSync(this.file, '');
  }

  lines(): string[][] {
    const lines = readFileSync(this.file, 'utf8').split('\n').slice(0, -1);
    return lines.map((line) => line.split(' '));
  }

  count(group: string, what: string): number {
    return this.lines().filter((words) => words[1] === group && words[2] === what).length;
  }

  /** Replays the journal into a ledger in time order. */
  enter(book: QueueLedger): void {
    const lines = this.lines().sort(([one], [other]) => Number(BigInt(one!) - BigInt(other!)));
    for (const [, group, what, number, deliveries, marked, body] of lines) {
      const sequence = Number(number);
      if (what === 'acked') book.ack(group!, sequence);
      else {
        const seen = { sequence, deliveries: Number(deliveries), redelivered: marked === '1' };
        book.deliver(group!, seen, body!);
      }
    }
  }
}

export async function startMember(
  system: ProcessSystem,
  { file }: Journal,
  group: string,
  window: number,
): Promise<Child> {
  const child = system.child('./journal-process.js');
  await child.call('run', system.address, CODE, group, window, file);
  return child;
}
