import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import amqplib from 'amqplib';
import { Browser } from '../support/browser.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { ConsolePage } from './console-page.js';

const hostile = '<img src=x onerror="faults.push(1)">';

test('the console shows AMQP bindings and connections', requires('chromium', 'axe-core'), async (t) => {
  const local = await InProcessDaemon.start(t, [], { http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' } });
  const browser = await Browser.start(t);
  const page = await ConsolePage.open(browser, local.dispatcher.httpAddress!, '#/amqp');
  await page.shows(/No exchanges or queues have been declared yet/);

  const connection = await amqplib.connect(local.dispatcher.amqpAddresses[0]!);
  connection.on('error', () => {});
  const closed = once(connection, 'close');
  const channel = await connection.createChannel();
  await channel.assertExchange('orders', 'topic');
  await channel.assertExchange(hostile, 'fanout');
  await channel.bindExchange(hostile, 'orders', '#');
  const bindings = { billing: 'order.*.paid', mails: 'order.#', other: 'other' };
  for (const [queue, key] of Object.entries(bindings)) {
    await channel.assertQueue(queue);
    await channel.bindQueue(queue, 'orders', key);
  }
  await channel.assertQueue('archive');
  await channel.bindQueue('archive', hostile, '');

  await t.test('shows exchanges, routing keys and queues as an accessible diagram', async () => {
    for (const width of [360, 1280]) {
      await page.size(width, 800, width === 360);
      await page.shows(/orders topic[\s\S]*order\.\*\.paid[\s\S]*<img src=x[\s\S]*archive/);
      await page.checkAccess(`the diagram at ${width}`);
    }
    assert.equal(await page.run(`document.querySelectorAll('.map path').length`), 5);
    await page.type('input[type=search]', 'mails');
    await page.shows(/order\.#[\s\S]*mails/);
    await page.type('input[type=search]', '');
  });

  await t.test('previews the routing of a test message before publishing it', async () => {
    await page.run(`{
      const select = document.querySelector('select');
      select.value = 'orders';
      select.dispatchEvent(new Event('change', { bubbles: true }));
    }`);
    await page.type('input[aria-label="routing key"]', 'order.7.paid');
    await page.shows(/Routed to 3 queues: .*billing/);
    assert.equal((await channel.checkQueue('billing')).messageCount, 0);
    await page.press('Publish');
    await page.type('textarea', 'hello');
    await page.checkLayouts('the confirmation dialog');
    await page.press('Publish');
    await page.shows(/Published to 3 queues/);
    await page.press('Close');
    const message = await channel.get('billing', { noAck: true });
    assert.equal(message === false ? '' : message.content.toString(), 'hello');
    await page.type('input[aria-label="routing key"]', 'nobody');
    await page.shows(/Routed to 1 queue: archive/);
  });

  await t.test('shows the channels of a connection and closes it after confirmation', async () => {
    await page.go('#/connections');
    await page.shows(/amqplib/);
    await page.checkLayouts('connections');
    await page.press((await page.run(`document.querySelector('tbody a').textContent`)) as string);
    await page.shows(/without confirms/);
    await page.checkLayouts('a connection');
    await page.confirm('Close connection');
    await closed;
    await page.shows(/Connection closed/);
    await page.press('Close');
    await page.shows(/Connection \d+ is closed/);
  });
  await page.checkFaults();
});
