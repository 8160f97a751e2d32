// Provides service 5001 from an MQTT 5 broker: the topics plant/LINE/SENSOR, or all sensors of a line, keyed by topic.
// Run `npm install mqtt`, then `MQTT_URL=mqtt://127.0.0.1 node mqtt.mjs`.
import { connect, TrunklineError } from '@trunkline/publisher';
import mqtt from 'mqtt';

const broker = mqtt.connect(process.env.MQTT_URL, { protocolVersion: 5, resubscribe: false });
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
      if (error) stream.end({ code: 'REFUSED', message: 'the broker refused the subscription' });
      else stream.live();
      if (feed.wasDown) stream.gap();
    }
    feed.wasDown = false;
  });
}

function send(stream, key, body) {
  if (!stream.respond(body, { key, removed: body.length === 0 })) stream.gap();
}

broker.on('connect', () => feeds.forEach(subscribe));
broker.on('error', ({ code }) => console.error(`MQTT error: ${code}`));
broker.on('close', () => {
  for (const feed of feeds.values()) {
    feed.wasDown = true;
    for (const stream of feed.streams) stream.stale('no connection to the broker');
  }
});
// A broker may send one copy of a message per matching filter. The identifier says which filter a copy is for.
broker.on('message', (topic, body, { properties }) => {
  for (const feed of [properties?.subscriptionIdentifier].flat().flatMap((id) => feedsById.get(id) ?? [])) {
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
  // The broker sends retained messages only once per SUBSCRIBE, so a further stream of the filter gets them from here.
  for (const [topic, body] of feed.last) send(stream, topic, body);
  if (!broker.connected) stream.stale('no connection to the broker');
  return () => {
    feed.streams.delete(stream);
    if (feed.streams.size > 0) return;
    feeds.delete(filter);
    feedsById.delete(feed.id);
    if (broker.connected) broker.unsubscribe(filter);
  };
});
