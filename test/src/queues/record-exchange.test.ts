import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Request } from '@trunkline/publisher/core';
import { Broker } from '../../../dispatcher/dist/amqp/broker/broker.js';
import { OPERATOR } from '../../../dispatcher/dist/amqp/broker/names.js';
import { BrokerOperator } from '../../../dispatcher/dist/amqp/broker/operator.js';
import { EMPTY_TABLE } from '../../../dispatcher/dist/amqp/codec/table.js';
import { startQueueSystem, stored } from '../support/memory-queue-system.js';

test("records a live stream to an exchange, using each message's key as the routing key", async () => {
  const record = { exchange: 'quotes', params: [{ symbol: 'ACME' }] };
  const system = await startQueueSystem({}, [{ code: 1, record }]);
  const running: Request[] = [];
  system.provider().provide(1, (request) => {
    running.push(request);
  });
  await stored(system);
  assert.equal(running.length, 0, 'the stream is not requested before the exchange exists');

  const { owner: dispatcher } = system.server;
  const { queues, core } = dispatcher;
  const { random } = core.context;
  const codes = { from: 900, to: 999 };
  const broker = new Broker({ queues, random, log: core.log, date: () => 0, codes });
  broker.open();
  const host = broker.vhosts.get('/')!;
  const flags = { durable: true, autoDelete: false, arguments: EMPTY_TABLE };
  host.declareExchange({ name: 'quotes', type: 'topic', internal: false, ...flags }, OPERATOR);
  const queue = host.declareQueue({ name: 'stocks', exclusive: false, ...flags }, OPERATOR);
  const binding = { source: 'quotes', destination: 'stocks', routingKey: 'stock.*', arguments: EMPTY_TABLE };
  host.bind('queue', binding, OPERATOR);
  dispatcher.useBroker(broker, new BrokerOperator(broker, '0'));
  await stored(system);

  running[0]!.respond({ price: 5 }, { key: 'stock.ACME', tag: 'trade' });
  running[0]!.respond({ price: 6 }, { key: 'bond.ACME' });
  await stored(system);
  assert.equal(queue.messageCount, 1);
  const got: string[] = [];
  system.client().consume(queue.levels[0]!.code, { group: 'native' }, (message) => {
    got.push(`${message.tag} ${message.key} ${JSON.stringify(message.json())} ${message.attrs.originCode}`);
  });
  await stored(system);
  assert.deepEqual(got, ['trade stock.ACME {"price":5} 1']);
  assert.equal(core.counters.unrecorded, 0);
  broker.close();
});
