import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { cliProgram } from '../lib/builds.mjs';
import { freePort, profiling, scratch, startServer } from '../lib/processes.mjs';

const manifest = new URL('../../dispatcher/package.json', import.meta.url);

/** Maximum number of bytes sent per event-loop iteration. */
const CHUNK_BYTES = 256 * 1024;

/** Highest service code that is used as a benchmark channel. */
const LAST_CHANNEL = 999;
const PAGE_CHANNEL = 1;
/** Service code for scenarios with hundreds of thousands of distinct subscriptions. */
export const STORM = 1000;
/** Service code for many distinct subscriptions, with probing of idle streams disabled. */
export const IDLE = 1001;
/** Service code for many streams that lose no message. */
export const SCALE = 1002;

const SERVICES = [
  // Overflow `block` is lossless, so every sent message is delivered. A subscriber may request `dropOldest` instead.
  { code: `1-${LAST_CHANNEL}`, overflow: ['block', 'dropOldest'] },
  { code: STORM, limits: { maxStreams: 2_000_000 } },
  { code: IDLE, limits: { maxStreams: 2_000_000 }, probeAfter: '0s' },
  { code: SCALE, limits: { maxStreams: 2_000_000 }, overflow: ['block'] },
];

const trunkline = {
  name: 'trunkline',
  title: 'Trunkline',
  client: '@trunkline/subscriber',

  version: () => JSON.parse(readFileSync(manifest, 'utf8')).version,

  /**
   * Starts a dispatcher. The result also has a `configure` function that reloads the `access` section.
   * @param port Port to listen on, for restarting at the same address.
   * @param webSocket Whether to listen for WebSocket connections too. The returned `url` then has both addresses.
   * @param cluster The `cluster` section of the configuration.
   * @param http The `http` section of the configuration.
   * @param defaults The `defaults` section of the configuration.
   * @param modules The `modules` section of the configuration.
   * @param services The `services` section of the configuration.
   * @param pollMs Interval at which the port is tried until the dispatcher listens.
   */
  async start({
    port,
    webSocket = false,
    cluster,
    http,
    defaults,
    modules,
    contracts,
    access: initialAccess,
    tokens,
    sources,
    dataDirectory,
    services = SERVICES,
    pollMs,
  } = {}) {
    const at = port ?? (await freePort());
    const tcp = `tcp://127.0.0.1:${at}`;
    const listen = webSocket ? [tcp, `ws://127.0.0.1:${await freePort()}`] : [tcp];
    const file = join(mkdtempSync(join(scratch(), 'trunkline-')), 'config.json');
    const write = (access) =>
      writeFileSync(
        file,
        JSON.stringify({
          listen,
          defaults,
          modules,
          contracts,
          sources,
          dataDirectory,
          services,
          access,
          tokens,
          cluster,
          http,
          log: { level: 'warn' },
        }),
      );
    write(initialAccess);
    const args = [...profiling('daemon'), cliProgram(), 'dispatcher', '--config', file];
    const server = await startServer('trunkline', process.execPath, args, { port: at, pollMs });
    const configure = (access) => {
      write(access);
      process.kill(server.pid, 'SIGHUP');
    };
    return { ...server, url: listen.join(' '), port: at, configure };
  },

  /**
   * Returns a client. If `url` has several addresses, senders use the first and receivers use the last.
   * @param views Whether handlers read `message.body` instead of the receive buffer and an offset.
   */
  async connect(url, { views = false } = {}) {
    const link = new Link(url, views);
    return {
      open: (channel) => link.open(channel),
      receive: (channel, onMessage) => link.receive(channel, onMessage),
      subscribe: (first, count, batchSize) => link.subscribe(IDLE, first, count, batchSize),
      answer: (handler) => link.answer(handler),
      answerLater: (handler) => link.answerLater(handler),
      requester: (timeoutMs) => link.requester(timeoutMs),
      commander: () => link.commander(),
    };
  },

  push: {
    stream: '/services/inbox/stream?params.user=USER',
    single: '/services/inbox/publish?params.user=USER',
    batch: '/services/inbox/publish',
    start: (port) =>
      trunkline.start({
        http: `127.0.0.1:${port}`,
        services: [
          {
            code: 1,
            name: 'inbox',
            push: true,
            params: { properties: { user: { type: 'string' } }, required: ['user'] },
          },
        ],
      }),
  },

  pages: {
    sse: { path: `/services/${PAGE_CHANNEL}/stream`, greeting: 'event: snapshot' },
    ws: { path: '/trunkline', code: PAGE_CHANNEL },
    start: (port, { delta }) => trunkline.start({ http: `127.0.0.1:${port}`, defaults: delta ? { delta } : undefined }),
    publisher: (processes) => processes.provider({ codes: [PAGE_CHANNEL] }),
  },
};

export default trunkline;

class Link {
  #url;
  #views;
  #provider;
  #client;

  constructor(url, views) {
    this.#url = url;
    this.#views = views;
  }

  async provider() {
    const { connect } = await import('@trunkline/publisher');
    this.#provider ??= connect(this.#url.split(' ')[0]);
    return this.#provider;
  }

  async open(channel) {
    const sender = new Sender();
    (await this.provider()).provide(channel, (subscription) => sender.begin(subscription));
    return sender;
  }

  async answer(handler) {
    (await this.provider()).provide(STORM, (call) => void call.respond(handler(call.params), { final: true }));
  }

  async answerLater(handler) {
    (await this.provider()).provide(STORM, ({ params }) => handler(params));
  }

  async requester(timeoutMs) {
    const client = await this.client();
    return async (params) => (await client.request(STORM, { params, timeoutMs })).json();
  }

  async commander() {
    const [client, { command }] = await Promise.all([this.client(), import('@trunkline/subscriber')]);
    return async (params) => (await command(client, STORM, { params })).json();
  }

  async client() {
    const { connect } = await import('@trunkline/subscriber');
    this.#client ??= connect(this.#url.split(' ').at(-1));
    return this.#client;
  }

  async receive(channel, onMessage) {
    const client = await this.client();
    // The SDK documentation recommends reading the body in place for the highest throughput.
    const inPlace = (message) => onMessage(message.batch, message.bodyStart);
    await client.subscribe(channel, {}, this.#views ? ({ body }) => onMessage(body, 0) : inPlace).accepted();
  }

  async subscribe(code, first, count, batchSize) {
    const client = await this.client();
    for (let begin = first; begin < first + count; begin += batchSize) {
      for (let id = begin; id < Math.min(begin + batchSize, first + count); id++) {
        client.subscribe(code, { params: { id } }, () => {});
      }
      await client.answered();
    }
  }
}

class Sender {
  #subscription;
  #begun;
  #begin = () => {};

  constructor() {
    this.#begun = new Promise((resolve) => {
      this.#begin = resolve;
    });
  }

  begin(subscription) {
    this.#subscription = subscription;
    this.#begin();
  }

  ready() {
    return this.#begun;
  }

  async flood(body, stopped) {
    const subscription = this.#subscription;
    const chunk = Math.max(1, Math.floor(CHUNK_BYTES / (body.length + 32)));
    // A refused response must be retried even after the end, or the SDK reports it as lost.
    for (let taken = true; !stopped() || (!taken && !subscription.signal.aborted);) {
      taken = true;
      for (let left = chunk; left > 0 && taken; left--) taken = subscription.respond(body);
      await (taken ? turn() : subscription.drained());
    }
  }

  send(body) {
    return this.#subscription.respond(body);
  }

  /** Does nothing, because the SDK flushes buffered messages automatically. */
  flush() {}

  drained() {
    return this.#subscription.drained();
  }
}
