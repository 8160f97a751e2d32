import { OFFSET, readU53 } from '@trunkline/proto/internal';
import { isAmqpForm } from '../../../queues/index.js';
import { encodeHeader } from '../../codec/content.js';
import type { FieldTable, FieldValue } from '../../codec/table.js';
import type { StoredContent } from '../ports.js';
import { fromNative, readProperties } from './native-form.js';
import { encodeNames, encodeStored, StoredForm } from './stored-form.js';

const NOTHING = new Uint8Array(0);

/** Iterates over stored messages for delivery to an AMQP client. Messages in Trunkline's own format are converted. */
export class StoredMessages extends StoredForm implements StoredContent {
  private source: Uint8Array = NOTHING;
  private position = 0;
  private end = 0;
  private deliveryCount = 0;
  private afterGaps: readonly number[] | undefined = undefined;

  /**
   * @param deliveryCount If above 0, the value of the `x-delivery-count` header to add to each message.
   * @param afterGaps The sequence numbers of the messages that get the header `x-trunkline-gap`.
   */
  begin(bytes: Uint8Array, start: number, end: number, deliveryCount = 0, afterGaps?: readonly number[]): this {
    this.deliveryCount = deliveryCount;
    this.afterGaps = afterGaps;
    this.source = bytes;
    this.position = start;
    this.end = end;
    return this;
  }

  /** Drops the references to the messages, which may be large. */
  release(): void {
    this.begin(NOTHING, 0, 0);
    this.bytes = NOTHING;
  }

  next(): boolean {
    const { source, position } = this;
    if (position >= this.end) return false;
    if (isAmqpForm(source, position)) this.position = this.read(source, position);
    else this.position = this.readNative(source, position);
    if (this.deliveryCount > 0) this.addHeader('x-delivery-count', { type: 'l', value: this.deliveryCount });
    if (this.afterGaps?.includes(readU53(source, position + OFFSET.sequence)))
      this.addHeader('x-trunkline-gap', { type: 't', value: true });
    return true;
  }

  private addHeader(name: string, value: FieldValue): void {
    const { bytes } = this;
    const properties = readProperties(this);
    const headers = new Map(properties.headers).set(name, value);
    const body = bytes.subarray(this.bodyStart, this.bodyEnd);
    const header = encodeHeader({ ...properties, headers }, body.length);
    this.read(encodeStored({ meta: NOTHING, names: bytes.subarray(this.routeStart, this.routeEnd), header, body }), 0);
  }

  private readNative(source: Uint8Array, position: number): number {
    const { routingKey, header, body, end } = fromNative(source, position);
    this.read(encodeStored({ meta: NOTHING, names: encodeNames('', routingKey), header, body }), 0);
    return end;
  }
}

/** Converts a Trunkline message to a stored AMQP message, as if an AMQP client had published it to `exchange`. */
export function exchangeForm(
  message: Uint8Array,
  exchange: string,
): { readonly routingKey: string; readonly headers: FieldTable; readonly stored: Uint8Array } {
  const { routingKey, headers, header, body } = fromNative(message, 0);
  const names = encodeNames(exchange, routingKey);
  return { routingKey, headers, stored: encodeStored({ meta: NOTHING, names, header, body }) };
}
