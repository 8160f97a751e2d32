/*
 * Each file in systems/ is the adapter for one system with live streams. Adapters must not use `this`, because callers
 * destructure them and other adapters copy their methods.
 *
 *   name, title, client    `client` is the npm package of the system's Node.js client.
 *   version()              Returns the server version. Throws NotInstalledError if the server is not installed.
 *   warning(version)       Optional. Returns a note for the report if the server version is outdated.
 *   start()                Starts the server and returns { url, pid, stop() }.
 *   connect(url)           Runs in a client process and returns a client:
 *     open(channel)          Returns a sender for the channel:
 *       ready()                Resolves when sent messages reach the receivers.
 *       flood(body, stopped)   Sends as fast as backpressure allows until `stopped()` returns true.
 *       send(body), flush()    Paced sending with a flush after each tick. `send` returns false if the buffer is full.
 *       drained()              Resolves when `send` accepts messages again.
 *     receive(channel, onMessage)         Subscribes, and resolves when the subscription is active.
 *                                         `onMessage(bytes, at)` receives a buffer and the offset of the body.
 *     subscribe(first, count, batchSize)  Creates `count` idle subscriptions in batches, and resolves when all are
 *                                         active. Only the idle and storm scenarios use this method.
 *     answer(handler), requester(ms)      Serves requests, and returns a function that makes one, with an optional
 *                                         timeout. Both take JSON values. Only `request` and `overload` use them.
 *     answerLater(handler)                Like `answer`, for an asynchronous handler.
 *   worker(role)           Replaces `connect` for a client that is not written for Node.js. Returns a `sender` or
 *                          `receiver` process with the interface of `Worker`. Such a system has no latency rows.
 *   pages                  Only for the `sse`, `pages` and `documents` scenarios, which use none of `start`, `connect` and `worker`:
 *     sse, ws                     The options of `open` in the roles `sse-clients` and `ws-clients`, such as the URL path.
 *     start(port, { delta })      Starts the server with HTTP on `port`, and with deltas if it has them.
 *     publisher(processes, port)  Returns a worker of the process group whose `tick` call publishes events.
 */
const files = [
  'trunkline',
  'views',
  'handler',
  'limit',
  'nats',
  'nats-c',
  'redis',
  'mosquitto',
  'rabbitmq',
  'trunkline-ws',
  'nats-ws',
  'nchan',
  'nginx',
];

export const systemNames = files;

export async function loadSystem(name) {
  return (await import(`../systems/${name}.mjs`)).default;
}
