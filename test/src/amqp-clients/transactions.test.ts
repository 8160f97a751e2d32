import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeHeader } from '../../../dispatcher/dist/amqp/codec/content.js';
import { frame, method, publish, RawClient } from '../dispatcher/amqp/raw-client.js';
import { startAmqp } from '../support/amqp-daemon.js';

const flags = {
  passive: false,
  durable: false,
  exclusive: false,
  autoDelete: false,
  noWait: false,
  arguments: new Map(),
};
const binding = { queue: 'q', exchange: 'amq.fanout', routingKey: '', noWait: false, arguments: new Map() };
const commit = method(1, 'tx.commit', {});

test('a message in a transaction is validated and routed when it is published', async (context) => {
  const port = Number(new URL((await startAmqp(context)).url).port);
  const send = async (...frames: Uint8Array[]) => {
    const client = await RawClient.open(port);
    context.after(() => client.socket.destroy());
    client.send(method(1, 'queue.declare', { queue: 'q', ...flags }), method(1, 'tx.select', {}), ...frames);
    return client;
  };

  const unbound = await send(
    method(1, 'queue.bind', binding),
    publish(1, '', 'a', 4000, 'amq.fanout'),
    method(1, 'queue.unbind', binding),
    commit,
    method(1, 'queue.purge', { queue: 'q', noWait: false }),
  );
  assert.equal((await unbound.expect('queue.purge-ok')).messageCount, 1);

  const invalid = await send(
    publish(1, 'q', 'a'),
    method(1, 'basic.publish', { exchange: '', routingKey: 'q', mandatory: false, immediate: false }),
    frame(2, 1, encodeHeader({ expiration: 'soon' }, 0)),
    commit,
  );
  assert.equal((await invalid.expect('channel.close')).replyCode, 406);

  const deletion = method(1, 'queue.delete', { queue: 'q', ifUnused: false, ifEmpty: false, noWait: false });
  const deleted = await send(publish(1, 'q', 'a'), deletion, commit);
  assert.equal(
    (await deleted.expect('queue.delete-ok')).messageCount,
    0,
    'no part of the invalid transaction took effect',
  );
  assert.equal((await deleted.expect('channel.close')).replyCode, 406);
});
