// Takes the screenshots for the documentation: run `npm run screenshots` after a build. `npm run screenshots -- FOLDER`
// instead captures every console page at three widths and in both themes, for an empty, a healthy and a failing
// dispatcher, and for a cluster. The cluster needs NATS 2.12 or later, as `nats-server` or in NATS_SERVER. Page names
// after the folder limit the run to those pages. The script reports clipped content and then exits with 1.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Daemon } from '@trunkline/dispatcher';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import amqplib from 'amqplib';
import { ConsolePage } from '../test/dist/browser/console-page.js';
import { runApplication } from '../test/dist/cli/template/running-application.js';
import { ShopPage } from '../test/dist/cli/template/shop-page.js';
import { ReplicatedCluster } from '../test/dist/replication/replicated-cluster.js';
import { noteConsoleUrl } from '../test/dist/support/admin-token.js';
import { Browser } from '../test/dist/support/browser.js';

const images = fileURLToPath(new URL('../docs/images/', import.meta.url));
/** Time to let the charts fill before the first screenshot, in seconds. */
const FILL = Number(process.env.FILL ?? 300);

const silent = { level: 'silent', debug() {}, info() {}, warn() {}, error() {} };
const quoteParams = {
  properties: { symbol: { type: 'string', description: 'Ticker symbol, such as ACME.' } },
  required: ['symbol'],
};
const services = [
  { code: 1020, name: 'exchange rates', source: { name: 'rates-api', path: '/latest', every: '1s' } },
  { code: 1001, name: 'quotes', params: quoteParams, keep: 'last', probeAfter: '1s', probeMisses: 1 },
  { code: 1002, name: 'trades', keep: { ring: 100 } },
  { code: 1010, name: 'news' },
  { code: 2001, name: 'plant telemetry', keep: 'lastPerKey' },
  { code: 2002, name: 'alarms' },
  { code: '3000-3099', name: 'log tails' },
  { code: 4001, name: 'orders', kind: 'queue', storage: 'memory', deadLetter: 4002, maxDeliveries: 1 },
  { code: 4002, name: 'failed orders', kind: 'queue', storage: 'memory' },
];

const failures = { on: false };
const cleanups = [];
const cleanUp = { after: (end) => void cleanups.unshift(end) };

/** Starts the HTTP API that the configured source polls. */
async function startApi() {
  const api = createServer((_request, response) => response.end(JSON.stringify({ EUR: Math.random() })));
  await new Promise((listening) => api.listen(0, '127.0.0.1', listening));
  cleanUp.after(() => api.close());
  return api;
}

async function startDispatcher(api) {
  const sources = { 'rates-api': { http: `http://127.0.0.1:${api.address().port}`, budget: '120/1m' } };
  const folder = mkdtempSync(join(tmpdir(), 'trunkline-'));
  cleanUp.after(() => rmSync(folder, { recursive: true, force: true }));
  const file = join(folder, 'trunkline.json');
  const session = { outbox: '64KiB' };
  const ports = { listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' } };
  writeFileSync(
    file,
    JSON.stringify({ name: 'production', ...ports, dataDirectory: 'data', session, sources, services }),
  );
  const daemon = await Daemon.start({ file, log: silent });
  noteConsoleUrl(daemon.consoleUrl);
  cleanUp.after(() => daemon.stop());
  const { addresses, httpAddress, amqpAddresses } = daemon.dispatcher;
  return { address: addresses[0], origin: httpAddress, amqp: amqpAddresses[0] };
}

async function provider(addresses, name, codes, rate) {
  const made = await connectProvider(addresses, { name, log: silent, everywhere: addresses.length > 1 });
  cleanUp.after(() => made.close());
  for (const code of codes) {
    made.provide(code, (subscription) => {
      const { symbol = 'line 4' } = subscription.params ?? {};
      let price = 100;
      const respond = () => {
        price += Math.random() - 0.5;
        const body = { symbol, price: Number(price.toFixed(2)), venue: 'XETR', sizes: [100, 250, 40] };
        subscription.respond(body, { key: symbol, attrs: { region: Math.random() < 0.3 ? 'eu' : 'us' } });
      };
      respond();
      let swing = Math.random() * 6;
      const timer = setInterval(() => {
        swing += 0.01;
        for (let left = rate * (1 + 0.5 * Math.sin(swing)) * 0.1 * Math.random() * 2; left > Math.random(); left--)
          respond();
      }, 100);
      return () => clearInterval(timer);
    });
  }
  return made;
}

async function subscriber(address, name, limits = {}) {
  const client = await connect(address, { name, log: silent, limits });
  client.on('error', () => {});
  client.on('waiting', () => {});
  cleanUp.after(() => client.close());
  return client;
}

/** Starts a normal workload in which many subscribers share a few streams. */
async function work(addresses) {
  const feeds = { quotes: await provider(addresses, 'market-feed', [1001, 1002, 1010], 20) };
  await provider(addresses, 'plant-gateway', [2001, 2002, 3001], 8);
  const desks = ['desk-berlin', 'desk-london', 'desk-new-york', 'risk', 'dashboard', 'archive', 'mobile-gateway'];
  for (const [index, desk] of desks.entries()) {
    const client = await subscriber([...new Set([addresses[index % addresses.length], ...addresses])], desk);
    for (const symbol of ['ACME', 'INIT', 'ORBT', 'VOLT', 'ZETA']) {
      client.subscribe(1001, { params: { symbol } }, () => {});
      if (desk !== 'archive') client.subscribe(1002, { params: { symbol } }, () => {});
    }
    const filter = desk.startsWith('desk') ? { filter: 'attrs.region == "eu"' } : {};
    client.subscribe(1001, { params: { symbol: 'SHARED' }, ...filter }, () => {});
    if (desk === 'risk')
      client.subscribe(1001, { params: { symbol: 'SHARED' }, filter: 'body.price > 95.0' }, () => {});
    if (addresses.length === 1) client.subscribe(1020, {}, () => {});
    client.subscribe(2001, { params: { line: 4 } }, () => {});
    client.subscribe(1010, { params: { topic: 'rates', userId: desk } }, () => {});
    client.subscribe(3001, { params: { file: '/var/log/app.log' } }, () => {});
  }
  const worker = await subscriber(addresses, 'order-worker');
  worker
    .consume(4001, { group: 'billing' }, async () => {
      await pause(50);
      if (failures.on && Math.random() < 0.02) throw new Error('card declined');
    })
    .on('error', () => {});
  const publisher = await connectProvider(addresses, { name: 'shop', log: silent });
  noteConsoleUrl(daemon.consoleUrl);
  cleanUp.after(() => publisher.close());
  const timer = setInterval(
    () => void publisher.publish(4001, { order: Date.now(), total: 42.5 }).catch(() => {}),
    200,
  );
  cleanUp.after(() => clearInterval(timer));
  return feeds;
}

/** Starts the AMQP workload of an online shop. */
async function shop(url) {
  const connection = await amqplib.connect(url, { clientProperties: { connection_name: 'shop' } });
  cleanUp.after(() => connection.close());
  const channel = await connection.createConfirmChannel();
  await channel.assertExchange('orders', 'topic');
  await channel.assertExchange('everything', 'fanout');
  await channel.bindExchange('everything', 'orders', '#');
  const queues = { billing: 'order.*.paid', shipping: 'order.*.paid', mails: 'order.#', 'big orders': 'order.big.*' };
  for (const [queue, key] of Object.entries(queues)) {
    await channel.assertQueue(queue);
    await channel.bindQueue(queue, 'orders', key);
  }
  await channel.assertQueue('archive');
  await channel.bindQueue('archive', 'everything', '');
  for (const queue of ['billing', 'shipping', 'archive']) {
    await channel.consume(queue, (message) => message !== null && channel.ack(message));
  }
  const keys = ['order.small.created', 'order.small.paid', 'order.big.paid'];
  let next = 0;
  const timer = setInterval(() => channel.publish('orders', keys[next++ % keys.length], Buffer.from('{}')), 500);
  cleanUp.after(() => clearInterval(timer));
}

/** Causes two common problems: a stream without a provider, and a consumer group without consumers. */
async function causeMinorProblems(address) {
  const waiting = await subscriber(address, 'new-dashboard');
  waiting.subscribe(3050, { params: { file: '/var/log/other.log' } }, () => {});
  const group = await subscriber(address, 'mailer');
  const consumer = group.consume(4001, { group: 'mails' }, () => {});
  await consumer.accepted();
  await consumer.close();
}

/** Causes more severe problems: a slow subscriber and a lost provider. */
async function causeMajorProblems(address, { quotes }, api) {
  failures.on = true;
  const slow = await subscriber(address, 'reporting-job', { receiveWindow: 16_384 });
  // The handler never finishes its first message.
  for (let line = 1; line <= 5; line++)
    slow.subscribe(2002, { params: { line }, overflow: 'dropOldest' }, () => new Promise(() => {}));
  await causeMinorProblems(address);
  // Wait until the slow subscriber's outbox overflows.
  await pause(45_000);
  api.close().closeAllConnections();
  await quotes.close();
  await pause(15_000);
}

const views = {
  overview: '#/',
  services: '#/services',
  service: '#/service?from=1010&to=1010',
  streams: '#/streams',
  stream: `#/stream?code=1001&params=${encodeURIComponent('{"symbol":"SHARED"}')}`,
  sessions: '#/sessions',
  session: '#/session?id=5',
  providers: '#/providers',
  sources: '#/sources',
  try: '#/try?code=1001',
  events: '#/events',
  'dead-letters': '#/queue?code=4002',
  queues: '#/queues',
  queue: '#/queue?code=4001',
  amqp: '#/amqp',
  connections: '#/connections',
  connection: '#/connection?id=1',
  audit: '#/audit',
  configuration: '#/configuration',
};

const clusterViews = {
  nodes: '#/nodes',
  ...Object.fromEntries(['overview', 'streams', 'stream', 'queues', 'events'].map((name) => [name, views[name]])),
};

const [folder, ...only] = process.argv.slice(2);
const chosen = (all) => Object.entries(all).filter(([name]) => only.length === 0 || only.includes(name));

async function takeAll(page, state, all = views) {
  for (const [name, address] of chosen(all)) {
    await page.go(address);
    await pause(1500);
    for (const width of [390, 1400, 2560]) {
      for (const dark of [false, true]) {
        await page.size(
          width,
          width === 390 && ['overview', 'queue', 'dead-letters'].includes(name) ? 3000 : 1300,
          dark,
        );
        await pause(800);
        const file = `${state}-${name}-${width}-${dark ? 'dark' : 'light'}.png`;
        // The check waits for a few frames, in which the last charts are drawn.
        const [clipped] = await page.clipped();
        writeFileSync(join(folder, file), await page.picture());
        if (clipped === undefined) continue;
        console.error(`${file} is clipped: ${clipped}`);
        process.exitCode = 1;
      }
    }
  }
}

/** Captures three nodes with replicated queues, first healthy and then after the home node was killed. */
async function takeCluster(browser) {
  const cluster = await ReplicatedCluster.create({
    name: 'production',
    http: '127.0.0.1:0',
    services: services.filter(({ source }) => source === undefined).map(({ storage: _, ...service }) => service),
  });
  cleanUp.after(() => cluster[Symbol.asyncDispose]());
  const nodes = [];
  for (const name of ['a', 'b', 'c']) nodes.push(await cluster.start(name));
  await cluster.roles({ a: 'home', b: 'standby', c: 'standby' });
  await work(nodes.map(({ address }) => address));
  await pause(Math.min(FILL, 30) * 1000);
  const page = await ConsolePage.open(browser, cluster.http('c'));
  await takeAll(page, 'cluster', clusterViews);
  await cluster.node('a').dispatcher.kill();
  await cluster.roles({ b: 'home', c: 'standby' });
  await takeAll(page, 'cluster-sick', clusterViews);
}

async function takeForDocuments(page) {
  mkdirSync(images, { recursive: true });
  for (const [name, height] of Object.entries({ overview: 860, queue: 980, stream: 480 })) {
    await page.size(1400, height);
    await page.go(views[name]);
    // A busy machine needs several seconds to load a page and draw its charts.
    await pause(10_000);
    writeFileSync(join(images, `${name}.png`), await page.picture());
  }
}

async function takeDispatcher(browser) {
  const api = await startApi();
  const { address, origin, amqp } = await startDispatcher(api);
  const page = await ConsolePage.open(browser, origin);
  await page.size(1280, 760);
  if (folder !== undefined) await takeAll(page, 'empty');
  const feeds = await work([address]);
  if (folder !== undefined) await shop(amqp);
  await pause(FILL * 1000);
  if (folder === undefined) {
    await causeMinorProblems(address);
    await takeForDocuments(page);
  } else {
    await takeAll(page, 'normal');
    await causeMajorProblems(address, feeds, api);
    await takeAll(page, 'sick');
  }
}

/** Captures the tutorial's application. */
async function takeTemplate(browser) {
  const { site } = await runApplication(cleanUp, ['Standing desk', 'Coffee beans']);
  const shop = new ShopPage(await browser.open(`${site.origin}/login`));
  const size = { width: 960, height: 600, deviceScaleFactor: 1, mobile: false };
  await shop.page.call('Emulation.setDeviceMetricsOverride', size);
  await shop.logIn('ada');
  await shop.addMember('bob');
  await shop.submit('Boots');
  await shop.shows(/Shipped: Boots/);
  await shop.submit('Whiteboard');
  await shop.shows(/Whiteboard/);
  const { data } = await shop.page.call('Page.captureScreenshot');
  writeFileSync(join(folder ?? images, 'template.png'), Buffer.from(data, 'base64'));
}

/** Runs one scenario in its own browser, and stops everything that it started. */
async function run(scenario) {
  try {
    await scenario(await Browser.start(cleanUp));
  } finally {
    for (const end of cleanups.splice(0)) await end();
    failures.on = false;
  }
}

if (folder !== undefined) mkdirSync(folder, { recursive: true });
if (chosen(views).length > 0) await run(takeDispatcher);
if (folder !== undefined && chosen(clusterViews).length > 0) await run(takeCluster);
if (chosen({ template: '' }).length > 0) await run(takeTemplate);
