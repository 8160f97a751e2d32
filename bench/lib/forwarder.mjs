// The bare forwarder: `node forwarder.mjs ADDRESS`. It has no sessions, flow control, filters or validation, and so
// shows the upper limit of ZeroMQ from Node.js.
import { setImmediate as turn } from 'node:timers/promises';
import { Router } from 'zeromq';
import { HIGH_WATER, JOIN } from '../systems/limit.mjs';

const router = new Router({
  mandatory: true,
  linger: 0,
  sendHighWaterMark: HIGH_WATER,
  receiveHighWaterMark: HIGH_WATER,
});
/** Routing IDs of the subscribers, by channel. */
const subscribers = new Map();
await router.bind(process.argv[2]);
process.on('SIGTERM', () => process.exit());

for await (const [id, batch] of router) {
  const channel = batch.readUInt32LE(8);
  if (batch[5] === JOIN) {
    subscribers.set(channel, [...(subscribers.get(channel) ?? []), id]);
    await router.send([id, batch]);
    continue;
  }
  let at = 0;
  while (at < batch.length) at += batch.readUInt32LE(at);
  if (at !== batch.length) continue;
  for (const subscriber of subscribers.get(channel) ?? []) await forward(subscriber, batch);
}

/** Retries while the subscriber's queue is full. No message is lost, and TCP applies backpressure to the sender. */
async function forward(subscriber, batch) {
  for (;;) {
    try {
      await router.send([subscriber, batch]);
      return;
    } catch (error) {
      // EHOSTUNREACH means that the subscriber disconnected because the measurement is over.
      if (error.code !== 'EAGAIN') return;
      await turn();
    }
  }
}
