// Provides service 5001 from an MQTT 5 broker: the topics plant/LINE/SENSOR, or all sensors of a line, keyed by topic.
// Run `npm install mqtt`, then `MQTT_URL=mqtt://127.0.0.1 node mqtt.mjs`.

import mqtt from 'mqtt';
import { connect, TrunklineError } from 'trunkline/publisher';

/** MQTT does not mark the end of its retained messages. They count as complete after a pause of this length, in ms. */
const QUIET_MS = 250;

// By default, the client gives up for good if a broker answers a connection with an error, such as "server unavailable".
const broker = mqtt.connect(process.env.MQTT_URL, {
  protocolVersion: 5,
  resubscribe: false,
  reconnectOnConnackError: true,
});
/** The topic filters in use, each with its MQTT subscription identifier, its streams and its last values. */
const feeds = new Map();
const feedsById = new Map();
let lastId = 0;

/** MQTT has no escapes, so a value that is more than one plain topic level is refused. */
function level(value) {
  if (!/^[\w .-]{1,64}$/.test(value)) throw new TrunklineError('PARAMS_INVALID', 'a param must be one topic level');
  return value;
}

function subscribe(feed) {
  broker.subscribe(feed.filter, { properties: { subscriptionIdentifier: feed.id } }, (error) => {
    if (!broker.connected) return;
    for (const stream of feed.streams) {
      if (error) stream.end({ code: 'REFUSED', message: 'the broker refused the subscription', retryable: true });
      else stream.live();
    }
    if (!error) feed.loading = setTimeout(() => complete(feed), QUIET_MS);
  });
}

function complete(feed) {
  feed.loading = undefined;
  feed.isComplete = true;
  for (const stream of feed.streams) stream.loaded();
}

function send(stream, key, body) {
  stream.respond(body, { key, removed: body.length === 0 });
}

/** The broker sends retained messages only once per SUBSCRIBE, so a further stream of a filter gets them from here. */
function catchUp(feed, stream) {
  for (const [topic, body] of feed.last) send(stream, topic, body);
  if (feed.isComplete) stream.loaded();
}

broker.on('connect', () => {
  for (const feed of feeds.values()) {
    // After a gap, `loaded` removes the keys that the broker has not sent again.
    if (feed.wasDown) for (const stream of feed.streams) stream.gap();
    subscribe(feed);
  }
});
broker.on('error', ({ code }) => console.error(`MQTT error: ${code}`));
broker.on('close', () => {
  for (const feed of feeds.values()) {
    clearTimeout(feed.loading);
    Object.assign(feed, { wasDown: true, isComplete: false, loading: undefined, last: new Map() });
    for (const stream of feed.streams) stream.stale('no connection to the broker');
  }
});
// A broker may send one copy of a message per matching filter. The identifier says which filter a copy is for.
broker.on('message', (topic, body, { properties, retain }) => {
  for (const feed of [properties?.subscriptionIdentifier].flat().flatMap((id) => feedsById.get(id) ?? [])) {
    if (retain) feed.loading?.refresh();
    if (body.length === 0) feed.last.delete(topic);
    else feed.last.set(topic, body);
    for (const stream of feed.streams) send(stream, topic, body);
  }
});

const provider = await connect(process.env.TRUNKLINE_DISPATCHER ?? 'tcp://127.0.0.1:7400');
provider.provide(5001, (stream) => {
  const { line, sensor } = stream.params;
  const filter = `plant/${level(line)}/${sensor === undefined ? '+' : level(sensor)}`;
  const feed = feeds.get(filter) ?? { filter, id: ++lastId, streams: new Set(), last: new Map() };
  if (!feeds.has(filter) && broker.connected) subscribe(feed);
  feeds.set(filter, feed);
  feedsById.set(feed.id, feed);
  feed.streams.add(stream);
  // Keys that are sent before the handler returns count as complete, so a part of them must be sent later.
  if (feed.isComplete) catchUp(feed, stream);
  else queueMicrotask(() => catchUp(feed, stream));
  if (!broker.connected) stream.stale('no connection to the broker');
  return () => {
    feed.streams.delete(stream);
    if (feed.streams.size > 0) return;
    feeds.delete(filter);
    feedsById.delete(feed.id);
    if (broker.connected) broker.unsubscribe(filter);
  };
});
