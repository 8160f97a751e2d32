import { Buffer } from 'node:buffer';

/*
 * ZMTP 3.1 handshake with the NULL mechanism (https://rfc.zeromq.org/spec/37/), compatible with ZeroMQ's own sockets.
 * Both sides send a 64-byte greeting and a READY command, followed by message frames.
 */

/** Socket type announced in READY: ROUTER for a listener, DEALER for an outgoing link. */
export type SocketType = 'ROUTER' | 'DEALER';

export const GREETING_BYTES = 64;
const MECHANISM_AT = 12;
const MECHANISM_BYTES = 20;
const MIN_VERSION = 3;

/** Flag bits in the first byte of a ZMTP frame. */
export const MORE = 1;
export const LONG = 2;
export const COMMAND = 4;

/** Maximum length of a PING context, in bytes. Further bytes are ignored. */
const MAX_CONTEXT = 16;

/**
 * Socket types accepted for the peer. ZeroMQ would also allow REQ and REP, but they prepend an empty frame, so all of
 * their messages would be dropped.
 */
const partners: readonly string[] = ['ROUTER', 'DEALER'];

/** The 64-byte ZMTP greeting that each side sends first. */
export const greeting: Buffer = makeGreeting();

function makeGreeting(): Buffer {
  const bytes = Buffer.alloc(GREETING_BYTES);
  bytes[0] = 0xff;
  bytes[9] = 0x7f;
  bytes[10] = 3;
  bytes[11] = 1;
  bytes.write('NULL', MECHANISM_AT, 'latin1');
  return bytes;
}

/** Validates the part of the peer's greeting received so far. Returns a description of the problem, if any. */
export function greetingFault(bytes: Uint8Array): string | undefined {
  if (bytes.length > 0 && bytes[0] !== 0xff) return 'the peer does not use the ZeroMQ protocol';
  if (bytes.length > 9 && bytes[9] !== 0x7f) return 'the peer does not use the ZeroMQ protocol';
  if (bytes.length > 10 && bytes[10]! < MIN_VERSION) return 'the peer uses a ZeroMQ version older than 4';
  if (bytes.length < MECHANISM_AT + MECHANISM_BYTES) return undefined;
  for (let at = MECHANISM_AT; at < MECHANISM_AT + MECHANISM_BYTES; at++) {
    if (bytes[at] !== greeting[at]) return 'the peer requires a security mechanism that is not enabled here';
  }
  return undefined;
}

/** Encodes a READY command frame for a socket type. */
export function readyFrame(type: SocketType): Buffer {
  return commandFrame('READY', Buffer.concat([property('Socket-Type', type), property('Identity', '')]));
}

/** Returns the time to live in a PING command, in milliseconds, or 0 if the PING has none. */
export function timeToLive(ping: Buffer): number {
  return ping.length < 2 ? 0 : ping.readUInt16BE(0) * 100;
}

/** Encodes the PONG frame that replies to a PING with this context. */
export function pongFrame(context: Uint8Array): Buffer {
  return commandFrame('PONG', context.subarray(0, MAX_CONTEXT));
}

function commandFrame(name: string, data: Uint8Array): Buffer {
  const body = Buffer.concat([Buffer.of(name.length), Buffer.from(name, 'latin1'), data]);
  return Buffer.concat([Buffer.of(COMMAND, body.length), body]);
}

function property(name: string, value: string): Buffer {
  const size = Buffer.alloc(4);
  size.writeUInt32BE(value.length);
  return Buffer.concat([Buffer.of(name.length), Buffer.from(name, 'latin1'), size, Buffer.from(value, 'latin1')]);
}

export interface ZmtpCommand {
  readonly name: string;
  readonly data: Buffer;
}

/** Parses the body of a command frame. Returns undefined if the body is malformed. */
export function readCommand(body: Buffer): ZmtpCommand | undefined {
  const length = body[0];
  if (length === undefined || length === 0 || body.length < 1 + length) return undefined;
  return { name: body.toString('latin1', 1, 1 + length), data: body.subarray(1 + length) };
}

/** Prefix of the failure reason when the peer sends an ERROR command. The peer's own reason follows. */
export const REFUSES = 'the peer rejected the connection';

/** Validates the peer's READY command. Returns a description of the problem, if any. */
export function readyFault(command: ZmtpCommand | undefined): string | undefined {
  if (command?.name === 'ERROR') {
    const reason = command.data.toString('latin1', 1).replace(/[^ -~]/g, '?');
    return reason === '' ? REFUSES : `${REFUSES}: ${reason}`;
  }
  if (command?.name !== 'READY') return 'the peer did not complete the handshake';
  const type = socketType(command.data);
  if (type === undefined) return 'the peer sent a malformed READY command';
  // Accept a peer that omits its socket type, as the ZeroMQ library does.
  return type === '' || partners.includes(type) ? undefined : `the socket type ${type} is not supported`;
}

/**
 * Returns the Socket-Type property of READY: an empty string if it is absent, undefined if the properties are
 * malformed.
 */
function socketType(properties: Buffer): string | undefined {
  let type = '';
  for (let at = 0; at < properties.length;) {
    const nameEnd = at + 1 + properties[at]!;
    if (nameEnd + 4 > properties.length) return undefined;
    const end = nameEnd + 4 + properties.readUInt32BE(nameEnd);
    if (end > properties.length) return undefined;
    if (properties.toString('latin1', at + 1, nameEnd).toLowerCase() === 'socket-type') {
      type = properties.toString('latin1', nameEnd + 4, end);
    }
    at = end;
  }
  return type;
}
