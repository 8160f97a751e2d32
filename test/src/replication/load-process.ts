// Native and AMQP clients under constant load, which check the delivery guarantees. Started by faults.long.ts with a
// token and the IP addresses of the nodes as arguments. Answers each message from its parent with a `LoadReport`.

import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import amqplib, { type ConfirmChannel } from 'amqplib';

export interface LoadReport {
  /** Confirmed publishes of each publisher: three native ones, then two AMQP ones. */
  readonly confirmed: readonly number[];
  readonly acknowledged: number;
  readonly redelivered: number;
  /** Publishes that are not confirmed yet, and confirmed messages that no consumer has received yet. */
  readonly pending: number;
  readonly undelivered: number;
  /** Whether a message stays unacknowledged, between the requests `hold` and `release`. */
  readonly isHeld: boolean;
  readonly violations: readonly string[];
}

const QUEUE = 41;
const PUBLISHES_IN_FLIGHT = 8;
const [token = '', ...hosts] = process.argv.slice(2);
const addressesFrom = (first: number) => hosts.map((_, index) => `tcp://${hosts[(first + index) % hosts.length]}:7400`);
const options = { token, onWaiting() {}, limits: { heartbeat: 500 } };

const confirmed = [0, 0, 0, 0, 0];
const violations: string[] = [];
/** The sequence number that each native message was confirmed or delivered with. */
const sequences = new Map<string, number>();
const received = new Set<string>();
const undelivered = new Set<string>();
const acknowledged = new Set<string>();
let [sent, pending, redelivered, isStopped] = [0, 0, 0, false];
let hold: { key?: string; ack?: () => void } | undefined;

/** Some messages are large, so that the log is trimmed often and some commits take several entries. */
function nextMessage(): { key: string; body: Buffer } {
  const key = String(++sent).padStart(12, '0');
  return { key, body: Buffer.from(key.padEnd(sent % 2000 === 0 ? 1_500_000 : sent % 20 === 0 ? 20_000 : 100)) };
}

function noteSequence(key: string, sequence: number): void {
  const known = sequences.get(key) ?? sequence;
  if (known !== sequence) violations.push(`message ${key} was stored as ${known} and as ${sequence}`);
  sequences.set(key, sequence);
}

function noteConfirmed(publisher: number, key: string): void {
  confirmed[publisher]!++;
  if (!received.has(key)) undelivered.add(key);
}

function noteReceived(body: Uint8Array): string {
  const key = Buffer.from(body.subarray(0, 12)).toString();
  if (received.has(key)) redelivered++;
  received.add(key);
  undelivered.delete(key);
  return key;
}

async function publishNatively(index: number): Promise<void> {
  const publisher = await connectPublisher(addressesFrom(index), options);
  const loop = async () => {
    for (; !isStopped; await sleep(100)) {
      const { key, body } = nextMessage();
      pending++;
      try {
        noteSequence(key, await publisher.publish(QUEUE, body, { timeoutMs: 600_000 }));
        noteConfirmed(index, key);
      } catch (error) {
        violations.push(`a publish failed: ${error}`);
      }
      pending--;
    }
  };
  await Promise.all(Array.from({ length: PUBLISHES_IN_FLIGHT }, loop));
}

async function consumeNatively(index: number): Promise<void> {
  const client = await connect(addressesFrom(index), options);
  const consumer = client.consume(QUEUE, { group: 'g', ack: 'manual' }, (message) => {
    const key = noteReceived(message.body);
    noteSequence(key, message.sequence);
    if (acknowledged.has(key)) violations.push(`message ${key} came again after its acknowledgement was confirmed`);
    // An acknowledgement that fails is not confirmed, so its message may come again.
    const ack = () =>
      void message.ack().then(
        () => acknowledged.add(key),
        () => {},
      );
    if (hold !== undefined && (hold.key ?? key) === key) hold = { key, ack };
    else ack();
  });
  consumer.on('gap', (gap) => violations.push(`a consumer lost messages: ${JSON.stringify(gap)}`));
}

/** Runs `use` on one connection after another, each to the next node. */
async function withChannels(first: number, use: (channel: ConfirmChannel) => Promise<unknown>): Promise<never> {
  for (let node = first; ; node++, await sleep(100)) {
    try {
      const connection = await amqplib.connect(`amqp://load:${token}@${hosts[node % hosts.length]}?heartbeat=2`, {
        timeout: 2000,
      });
      const closed = new Promise((resolve) => connection.on('error', () => {}).once('close', resolve));
      const work = async () => {
        const channel = (await connection.createConfirmChannel()).on('error', () => {});
        await channel.assertQueue('jobs', { arguments: { 'x-queue-type': 'quorum' } });
        await use(channel);
      };
      await Promise.all([work().catch(() => connection.close()), closed]);
    } catch {
      // The node is down or has no home to forward to.
    }
  }
}

function publishWithAmqp(index: number): Promise<never> {
  return withChannels(index, async (channel) => {
    for (; !isStopped; await sleep(50)) {
      const messages = Array.from({ length: 4 }, nextMessage);
      for (const { body } of messages) channel.sendToQueue('jobs', body, { persistent: true });
      await channel.waitForConfirms();
      for (const { key } of messages) noteConfirmed(index, key);
    }
  });
}

void withChannels(2, async (channel) => {
  await channel.prefetch(100);
  await channel.consume('jobs', (message) => {
    if (message === null) return;
    noteReceived(message.content);
    try {
      channel.ack(message);
    } catch {
      // The connection has closed, so the message comes again.
    }
  });
});
for (const index of [0, 1, 2]) void publishNatively(index);
for (const index of [0, 1, 2]) void consumeNatively(index);
for (const index of [3, 4]) void publishWithAmqp(index);

process.on('message', (request) => {
  isStopped ||= request === 'stop';
  if (request === 'hold') hold ??= {};
  if (request === 'release') {
    hold?.ack?.();
    hold = undefined;
  }
  const totals = { acknowledged: acknowledged.size, undelivered: undelivered.size };
  process.send!({
    confirmed,
    redelivered,
    pending,
    isHeld: hold?.key !== undefined,
    violations: violations.slice(0, 20),
    ...totals,
  } satisfies LoadReport);
});
await once(process, 'disconnect');
process.exit();
