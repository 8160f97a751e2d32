// A publisher that the test controls. It counts the outcomes of its publishes.
import { ZmtpTransport } from 'trunkline/proto/internal/node';
import { connect, type Provider } from 'trunkline/publisher';
import { serve } from './serve.js';

export interface Flood {
  readonly taken: number;
  readonly refused: number;
  readonly mostRss: number;
}

export interface Outcomes {
  readonly stored: number;
  /** Number of failed publishes, by error code. */
  readonly failed: Record<string, number>;
  readonly unconfirmed: number;
  /** Number of distinct sequence numbers in the confirmations. */
  readonly places: number;
}

let provider: Provider;
const sequences = new Set<number>();
const failed: Record<string, number> = {};
let stored = 0;

serve({
  async open(target: string, heartbeat: number) {
    const transport = new ZmtpTransport({ reconnectMs: 50, reconnectMaxMs: 150 });
    provider = await connect(target, { limits: { heartbeat }, transport });
  },
  rss: () => process.memoryUsage().rss,
  state: () => provider.state,
  /** Publishes until `refusals` publishes have been rejected, without waiting for buffer space or confirmations. */
  async flood(code: number, size: number, refusals: number): Promise<Flood> {
    const body = 'x'.repeat(size);
    let taken = 0;
    let refused = 0;
    let mostRss = 0;
    while (refused < refusals) {
      for (let index = 0; index < 500; index++) {
        const before = provider.unconfirmed;
        const answer = provider.publish(code, body);
        if (provider.unconfirmed === before) {
          refused++;
          answer.catch(() => {});
          continue;
        }
        taken++;
        answer.then(
          (sequence) => {
            stored++;
            sequences.add(sequence);
          },
          ({ code: reason }: { code: string }) => {
            failed[reason] = (failed[reason] ?? 0) + 1;
          },
        );
      }
      mostRss = Math.max(mostRss, process.memoryUsage().rss);
      await new Promise(setImmediate);
    }
    return { taken, refused, mostRss };
  },
  outcomes: (): Outcomes => ({ stored, failed, unconfirmed: provider.unconfirmed, places: sequences.size }),
});
