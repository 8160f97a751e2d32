import type { MethodArguments } from '../codec/methods.js';
import { AmqpError } from '../codec/reply.js';
import { decodeTable, type FieldTable, type FieldValue } from '../codec/table.js';

/** The AMQP 0-9-1 protocol header. Also sent in reply to an unsupported header. */
export const PROTOCOL_HEADER = Uint8Array.of(0x41, 0x4d, 0x51, 0x50, 0, 0, 9, 1);

/** Version bytes in the protocol headers of older, compatible clients (AMQP 0-9 and 0-8). */
const OLD_HEADERS = [
  [1, 1, 0, 9],
  [1, 1, 8, 0],
  [1, 1, 9, 1],
];

/**
 * Values proposed in `connection.tune`. A client may negotiate lower values.
 * @commonLimit Frame, and channels per connection | {bytes TUNE.frameMax} and {count TUNE.channelMax} | Errors 501 and
 * 530
 */
export const TUNE = { channelMax: 2047, frameMax: 131_072, heartbeat: 60 } as const;

/** @limit Any other frame before the login | {bytes} | Connection error 501 */
export const MIN_FRAME = 4096;

/** Capabilities advertised to clients in `connection.start`. */
const CAPABILITIES = [
  'publisher_confirms',
  'exchange_exchange_bindings',
  'basic.nack',
  'consumer_cancel_notify',
  'connection.blocked',
  'consumer_priorities',
  'authentication_failure_close',
  'per_consumer_qos',
  'direct_reply_to',
];

/** The RabbitMQ product and version that Trunkline reports, because clients enable features based on these values. */
export const MODEL = { product: 'RabbitMQ', version: '3.13.7' } as const;

const textField = (value: string): FieldValue => ({ type: 'S', value });

/** Returns the server properties for `connection.start`. */
export function serverProperties(version: string): FieldTable {
  const capabilities = new Map(CAPABILITIES.map((name): [string, FieldValue] => [name, { type: 't', value: true }]));
  return new Map<string, FieldValue>([
    ['capabilities', { type: 'F', value: capabilities }],
    ['cluster_name', textField('trunkline')],
    ['copyright', textField('Apache-2.0')],
    ['information', textField(`Trunkline ${version}, compatible with RabbitMQ`)],
    ['platform', textField(`Node.js ${process.versions.node}`)],
    ['product', textField(MODEL.product)],
    ['version', textField(MODEL.version)],
  ]);
}

/** Whether the first 8 bytes are a supported AMQP protocol header. */
export function isProtocolHeader(bytes: Uint8Array): boolean {
  if (PROTOCOL_HEADER.every((byte, index) => bytes[index] === byte)) return true;
  const isAmqp = PROTOCOL_HEADER.subarray(0, 4).every((byte, index) => bytes[index] === byte);
  return isAmqp && OLD_HEADERS.some((version) => version.every((byte, index) => bytes[4 + index] === byte));
}

/**
 * Validates the values in the client's `connection.tune-ok`.
 * @throws AmqpError NOT_ALLOWED
 */
export function checkTune({ channelMax, frameMax }: MethodArguments<'connection.tune-ok'>): void {
  checkChoice('channel_max', channelMax, 1, TUNE.channelMax);
  checkChoice('frame_max', frameMax, MIN_FRAME, TUNE.frameMax);
}

function checkChoice(name: string, value: number, min: number, max: number): void {
  const fault = (detail: string) => new AmqpError('NOT_ALLOWED', `negotiated ${name} = ${value}${detail}`);
  if (value === 0) throw fault(` (no limit) is higher than the maximum allowed value (${max})`);
  if (value < min) throw fault(` is lower than the minimum allowed value (${min})`);
  if (value > max) throw fault(` is higher than the maximum allowed value (${max})`);
}

/** Returns the names of the capabilities that a client has set to true. */
export function capabilitiesOf(clientProperties: FieldTable): ReadonlySet<string> {
  const capabilities = clientProperties.get('capabilities');
  if (capabilities?.type !== 'F') return new Set();
  return new Set([...capabilities.value].filter(([, { value }]) => value === true).map(([name]) => name));
}

export interface AmqpCredentials {
  readonly user: string;
  readonly password: string;
}

/**
 * Parses a SASL response. PLAIN has the form NUL, user, NUL, password. AMQPLAIN is a field table without a length
 * prefix.
 * @throws AmqpError
 */
export function readCredentials(mechanism: string, response: string | Uint8Array): AmqpCredentials {
  const bytes = typeof response === 'string' ? new TextEncoder().encode(response) : response;
  if (mechanism === 'PLAIN') {
    const parts = new TextDecoder().decode(bytes).split('\0');
    if (parts.length !== 3) throw new AmqpError('SYNTAX_ERROR', 'a PLAIN response must be NUL, user, NUL, password');
    return { user: parts[1]!, password: parts[2]! };
  }
  const table = decodeTable(bytes);
  const text = (name: string): string => {
    const value = table.get(name)?.value;
    if (typeof value === 'string') return value;
    throw new AmqpError('SYNTAX_ERROR', 'an AMQPLAIN response must be a table with LOGIN and PASSWORD');
  };
  return { user: text('LOGIN'), password: text('PASSWORD') };
}
