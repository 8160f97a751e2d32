import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/publisher';
import amqplib from 'amqplib';
import { startAmqp, startClient } from '../support/amqp-daemon.js';
import { trunkline } from '../support/command.js';
import { freePort } from '../support/process-system.js';
import { findPython, requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const SERVICE = 1001;
const PARAMS = { market: 'XETR' };

interface Quote {
  /** Number of the provider's subscription that produced the quote. */
  readonly run: number;
  /** Position of the quote among those of its kind. */
  readonly number: number;
}

/** Parses the quotes of one kind from a client's output, which has one key and body per line. */
function quotes(output: string, kind: string): Quote[] {
  const lines = output.split('\n').slice(0, -1);
  return lines.filter((line) => line.startsWith(`${kind}.`)).map((line) => JSON.parse(line.slice(line.indexOf(' '))));
}

test(
  'a live service recorded to an exchange reaches subscribers and a bound pika consumer, and a kill loses no confirmed message',
  requires('pika'),
  async (context) => {
    const definitions = {
      exchanges: [{ name: 'quotes', type: 'topic' }],
      queues: [{ name: 'stocks' }],
      bindings: [{ source: 'quotes', destination: 'stocks', routing_key: 'stock.*' }],
    };
    const service = { code: SERVICE, record: { exchange: 'quotes', params: [PARAMS] } };
    const { daemon, url } = await startAmqp(context, {
      services: [service],
      amqp: { address: `127.0.0.1:${await freePort()}`, definitions },
    });
    let run = 0;
    const provider = await connect(daemon.address);
    context.after(() => provider.close());
    provider.provide(SERVICE, (subscription) => {
      run++;
      let number = 0;
      const timer = setInterval(() => {
        number++;
        for (const kind of ['stock', 'bond']) subscription.respond({ run, number }, { key: `${kind}.ACME` });
      }, 5);
      return () => clearInterval(timer);
    });

    const watch = startClient(context, findPython('pika')!, ['watch.py', url, 'stocks']);
    const options = ['--params', JSON.stringify(PARAMS), '--output', '%k %s\\n', '--dispatcher', daemon.address];
    const sub = trunkline(context, ['sub', String(SERVICE), ...options]);
    const flows = async (since: number) => {
      const isNew = (quote: Quote) => quote.run > since && quote.number > 50;
      await until(
        () => quotes(watch.output, 'stock').some(isNew),
        `pika receives quotes: ${watch.output.slice(-300)}`,
        60_000,
      );
      await sub.until(
        () => ['stock', 'bond'].every((kind) => quotes(sub.out, kind).some(isNew)),
        'trunkline sub prints quotes',
      );
    };
    await flows(0);

    // Add an AMQP publisher that tracks its confirms.
    const connection = await amqplib.connect(url);
    connection.on('error', () => {});
    const channel = await connection.createConfirmChannel();
    const closed = new Promise((resolve) => channel.on('close', resolve));
    const confirmed: string[] = [];
    for (let number = 1; number <= 5000; number++) {
      const body = JSON.stringify({ run: 0, number });
      channel.publish('quotes', 'stock.OTHER', Buffer.from(body), {}, (error) => {
        if (error === null) confirmed.push(body);
      });
    }
    await until(() => confirmed.length > 1000, 'over 1000 publishes are confirmed');
    await daemon.kill();
    await closed;
    const before = run;
    await daemon.start();
    await flows(before);
    await until(
      () => confirmed.every((body) => watch.output.includes(`stock.OTHER ${body}\n`)),
      'all confirmed messages arrive',
    );

    assert.deepEqual(quotes(watch.output, 'bond'), [], 'no binding matches bond quotes');
    // The quotes of each provider subscription must have no gaps.
    const numbers = new Map<number, Set<number>>();
    for (const quote of quotes(watch.output, 'stock')) {
      numbers.set(quote.run, (numbers.get(quote.run) ?? new Set()).add(quote.number));
    }
    numbers.delete(0);
    assert.equal(numbers.size, 2);
    for (const [of, seen] of numbers) assert.equal(Math.max(...seen), seen.size, `quotes of request ${of} are missing`);
  },
);
