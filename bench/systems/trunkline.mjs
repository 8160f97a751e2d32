import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { freePort, profiling, scratch, startServer } from '../lib/processes.mjs';

export const program = fileURLToPath(new URL('../../cli/bin/trunkline.js', import.meta.url));
const manifest = new URL('../../dispatcher/package.json', import.meta.url);

/** Sent between two looks at the event loop. */
const CHUNK_BYTES = 256 * 1024;

/** Channels are service codes up to here. */
const LAST_CHANNEL = 999;
/** Distinct requests by the hundred thousand. */
export const STORM = 1000;
/** The same without probes of silent streams. */
export const IDLE = 1001;

const services = [
  // lossless, so that what is delivered is what was sent; a subscriber may ask for dropOldest
  { code: `1-${LAST_CHANNEL}`, overflow: ['block', 'dropOldest'] },
  { code: STORM, limits: { maxStreams: 2_000_000 } },
  { code: IDLE, limits: { maxStreams: 2_000_000 }, probeAfter: '0s' },
];

export default {
  name: 'trunkline',
  title: 'Trunkline',
  client: '@trunkline/subscriber',

  version: () => JSON.parse(readFileSync(manifest, 'utf8')).version,

  /**
   * @param port to start again where an earlier one was
   * @param webSocket also listens there: `url` has both addresses then
   * @param cluster that section of the configuration
   * @returns also `configure`, which changes `access` of the configuration
   */
  async start({ port, webSocket = false, cluster } = {}) {
    const at = port ?? (await freePort());
    const tcp = `tcp://127.0.0.1:${at}`;
    const listen = webSocket ? [tcp, `ws://127.0.0.1:${await freePort()}`] : [tcp];
    const file = join(mkdtempSync(join(scratch(), 'trunkline-')), 'config.json');
    const write = (access) =>
      writeFileSync(file, JSON.stringify({ listen, services, access, cluster, log: { level: 'warn' } }));
    write();
    const args = [...profiling('daemon'), program, 'dispatcher', '--config', file];
    const server = await startServer('trunkline', process.execPath, args, { port: at });
    const configure = (access) => {
      write(access);
      process.kill(server.pid, 'SIGHUP');
    };
    return { ...server, url: listen.join(' '), port: at, configure };
  },

  /** Of two addresses in `url` the first is for senders. @param views handlers are given `message.body` instead of where it lies */
  async connect(url, { views = false } = {}) {
    const link = new Link(url, views);
    return {
      open: (channel) => link.open(channel),
      receive: (channel, onMessage) => link.receive(channel, onMessage),
      subscribe: (first, count, wave) => link.subscribe(IDLE, first, count, wave),
    };
  },
};

class Link {
  #url;
  #views;
  #provider;
  #client;

  constructor(url, views) {
    this.#url = url;
    this.#views = views;
  }

  async open(channel) {
    const { connect } = await import('@trunkline/publisher');
    this.#provider ??= connect(this.#url.split(' ')[0]);
    const sender = new Sender();
    (await this.#provider).provide(channel, (subscription) => sender.begin(subscription));
    return sender;
  }

  async client() {
    const { connect } = await import('@trunkline/subscriber');
    this.#client ??= connect(this.#url.split(' ').at(-1));
    return this.#client;
  }

  async receive(channel, onMessage) {
    const client = await this.client();
    // in place: the documentation's way to the highest rate
    const inPlace = (message) => onMessage(message.batch, message.bodyStart);
    await client.subscribe(channel, {}, this.#views ? ({ body }) => onMessage(body, 0) : inPlace).accepted();
  }

  async subscribe(code, first, count, wave) {
    const client = await this.client();
    for (let begin = first; begin < first + count; begin += wave) {
      for (let id = begin; id < Math.min(begin + wave, first + count); id++) {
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
    while (!stopped()) {
      let taken = true;
      for (let left = chunk; left > 0 && taken; left--) taken = subscription.respond(body);
      await (taken ? turn() : subscription.drained());
    }
  }

  send(body) {
    return this.#subscription.respond(body);
  }

  /** The SDK sends what is written by itself as soon as the running code returns. */
  flush() {}

  drained() {
    return this.#subscription.drained();
  }
}
