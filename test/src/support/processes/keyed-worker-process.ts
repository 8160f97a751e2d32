// A worker of an ordered queue whose jobs sometimes fail or time out. It logs each run synchronously to a file, so that
// the log survives kill -9.
import { openSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { ZmtpTransport } from 'trunkline/proto/internal/node';
import { connect } from 'trunkline/subscriber';
import { serve } from './serve.js';

export interface KeyedJob {
  /** Number of attempts that fail. */
  readonly failures: number;
  /** Duration of the first attempt, and of the later ones. */
  readonly ms: readonly [number, number];
}

export interface JournalLine {
  readonly event: 'started' | 'succeeded' | 'failed' | 'accepted';
  readonly run: string;
  readonly sequence: number;
  /** Microseconds on the machine's monotonic clock. */
  readonly at: number;
}

serve({
  async run(target: string, code: number, journal: string) {
    const file = openSync(journal, 'a');
    const transport = new ZmtpTransport({ reconnectMs: 50, reconnectMaxMs: 150 });
    const client = await connect(target, { limits: { heartbeat: 500 }, transport });
    let runs = 0;
    const consumer = client.consume(code, { group: 'g', concurrency: 8, ack: 'manual' }, async (message) => {
      const { sequence, deliveries } = message;
      const { failures, ms } = message.json() as KeyedJob;
      const run = `${process.pid}/${++runs}`;
      const write = (event: JournalLine['event']) => {
        const line: JournalLine = { event, run, sequence, at: Number(process.hrtime.bigint() / 1000n) };
        writeSync(file, `${JSON.stringify(line)}\n`);
      };
      write('started');
      await sleep(ms[deliveries === 1 ? 0 : 1]);
      const fails = deliveries <= failures;
      write(fails ? 'failed' : 'succeeded');
      await (fails ? message.nack() : message.ack());
      write('accepted');
    });
    consumer.on('error', () => {});
    await consumer.accepted();
  },
});
