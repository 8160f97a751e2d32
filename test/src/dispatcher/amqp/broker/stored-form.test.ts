import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HEADER_BYTES, Type, writeHeader } from '@trunkline/proto/internal';
import { StoredMessages } from '../../../../../dispatcher/dist/amqp/broker/format/stored-content.js';
import { encodeNames, encodeStored } from '../../../../../dispatcher/dist/amqp/broker/format/stored-form.js';
import { decodeProperties, encodeHeader } from '../../../../../dispatcher/dist/amqp/codec/content.js';
import { AMQP_FORM } from '../../../../../dispatcher/dist/queues/index.js';

const properties = { contentType: 'text/plain', deliveryMode: 2, type: 'greeting' };
const body = Buffer.from('a body');
const parts = { meta: new Uint8Array(0), names: encodeNames('x', 'a.b'), header: encodeHeader(properties, 6), body };

/** Encodes a message as earlier versions stored it, with the entire payload of the content header frame. */
function withWholeHeader(): Uint8Array {
  const { names, header } = parts;
  const message = Buffer.concat([Buffer.alloc(HEADER_BYTES), names, header, body]);
  writeHeader(message, 0, message.length, { type: Type.PUBLISH, flags: AMQP_FORM });
  return message;
}

test('reads stored messages in both the current and the earlier format', () => {
  const both = Buffer.concat([encodeStored(parts), withWholeHeader()]);
  assert.equal(
    both.length,
    2 * withWholeHeader().length - 12,
    'the current format omits the class, weight and body size',
  );
  const content = new StoredMessages().begin(both, 0, both.length);
  let count = 0;
  for (; content.next(); count++) {
    const { exchange, routingKey, bytes, propertiesStart, bodyStart, bodyEnd } = content;
    assert.deepEqual([exchange, routingKey], ['x', 'a.b']);
    assert.deepEqual(decodeProperties(bytes, propertiesStart, bodyStart), properties);
    assert.equal(Buffer.from(bytes.subarray(bodyStart, bodyEnd)).toString(), 'a body');
  }
  assert.equal(count, 2);
});
