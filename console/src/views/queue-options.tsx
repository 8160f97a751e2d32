import { bytesText, counted, exactText } from '@trunkline/dispatcher/internal/words';
import type { QueueOptions as Options, QueueScheduling } from '../../../dispatcher/dist/options/tables/queues.js';
import type { QueueRow } from '../rows.js';

const units = [
  [86_400_000, 'd'],
  [3_600_000, 'h'],
  [60_000, 'min'],
  [1000, 's'],
] as const;

/** Formats a configured duration without rounding it. */
function duration(ms: number): string {
  if (ms === 0) return 'off';
  const [size, unit] = units.find(([size]) => ms % size === 0) ?? [1, 'ms'];
  return `${exactText(ms / size)}\u00a0${unit}`;
}

/** Formats a limit, and how much of it is in use. */
function limit(max: number, used: number, text: (value: number) => string): string {
  if (!(max > 0 && max < Number.MAX_SAFE_INTEGER)) return 'unlimited';
  return `${text(max)}, ${Math.floor((100 * used) / max)} % used`;
}

function deadLetterText(declaredBy: string, deadLetter: Options['deadLetter']): string {
  if (deadLetter === 'drop') return 'drop';
  if (deadLetter !== 0) return `queue ${deadLetter}`;
  return declaredBy === 'amqp' || declaredBy === 'dispatcher' ? 'none' : 'automatic';
}

/** The limits and options of a queue, under the names that the configuration file uses. */
export function QueueOptions({ queue }: { readonly queue: QueueRow }) {
  const options = queue.options as Options & QueueScheduling;
  const { retry, deduplication, order, rate } = options;
  const rows: Record<Exclude<keyof typeof options, 'storage'>, string | undefined> = {
    maxMessages: limit(options.maxMessages, queue.messages, exactText),
    maxBytes: limit(options.maxBytes, queue.bytes, bytesText),
    full: options.full === 'refuse' ? 'refuse new messages' : 'drop the oldest messages',
    maxMessage:
      queue.maxMessageBytes < options.maxMessage
        ? `${bytesText(queue.maxMessageBytes)}, set by memory.limit`
        : bytesText(options.maxMessage),
    maxAge: duration(options.maxAge),
    messageTtl: duration(options.messageTtl ?? 0),
    groups: options.groups?.join(', ') || 'none',
    retain: duration(options.retain),
    ackTimeout: duration(options.ackTimeout),
    maxDeliveries: options.maxDeliveries === 0 ? 'unlimited' : exactText(options.maxDeliveries),
    deadLetter: deadLetterText(queue.declaredBy, options.deadLetter),
    retry:
      typeof retry === 'object'
        ? `${retry.immediateRetries} at once, then ${duration(retry.initialDelay)} to ${duration(retry.maxDelay)}`
        : 'immediate',
    order: order === 'key' ? 'one message per key at a time' : 'none',
    rate: rate === undefined ? 'unlimited' : `${counted(rate.count, 'job')} per ${duration(rate.per)}`,
    deduplication: deduplication && `${duration(deduplication.window)}, up to ${counted(deduplication.maxIds, 'ID')}`,
  };
  return (
    <section aria-labelledby="options">
      <div class="bar">
        <h2 id="options">Limits and options</h2>
      </div>
      <dl class="options card">
        {Object.entries(rows).map(([name, value]) => (
          <div key={name}>
            <dt class="quiet">{name}</dt>
            <dd>{value ?? '–'}</dd>
          </div>
        ))}
      </dl>
    </section>
  );
}
