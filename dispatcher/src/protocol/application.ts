import {
  FIRST_APPLICATION_TYPE,
  HEADER_BYTES,
  OFFSET,
  readU32,
  type Session,
  TrunklineError,
  writeHeader,
} from '@trunkline/proto/internal';
import type { Core } from '../core/core.js';
import type { ApplicationContext, ApplicationMessage, Handlers } from '../handlers/handlers.js';
import type { Peer } from '../peers/peer.js';
import type { Registry } from '../streams/registry.js';
import { bodyOf, messageEnd } from './provider-messages.js';

/** Dispatches application-defined messages (types 128 to 255) to the configured handlers. */
export class ApplicationMessages {
  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
    public handlers: Handlers['application'],
  ) {}

  receive(peer: Peer, type: number, batch: Uint8Array, at: number): void {
    const handler = this.handlers.get(type);
    if (handler === undefined) {
      peer.session.countFault('unexpected');
      return;
    }
    const code = readU32(batch, at + OFFSET.code);
    if (code !== 0 && !peer.principal.role.allows('publish', code)) {
      // Audit the denial without replying, because only handlers reply to application messages.
      peer.forbidden('publish', code);
      return;
    }
    const { message, context } = applicationMessage(this.registry, peer, type, batch, at);
    this.core.guard(`message type ${type}`, () => handler.onMessage(message, context), undefined);
  }
}

/** Decodes an application message and builds the context through which its handler can reply or forward. */
function applicationMessage(
  registry: Registry,
  peer: Peer,
  type: number,
  batch: Uint8Array,
  at: number,
): { message: ApplicationMessage; context: ApplicationContext } {
  const code = readU32(batch, at + OFFSET.code);
  const line = readU32(batch, at + OFFSET.line);
  const bytes = batch.slice(at, messageEnd(batch, at));
  const message = { type, code, line, bytes, body: bodyOf(bytes, 0), from: peer.name };
  return {
    message,
    context: {
      reply: (replyType, body) => answer(peer, replyType, code, line, body),
      forward: () => forward(registry, message),
    },
  };
}

function answer(peer: Peer, type: number, code: number, line: number, body: Uint8Array): boolean {
  if (!Number.isInteger(type) || type < FIRST_APPLICATION_TYPE || type > 255) {
    throw new TrunklineError(
      'OPTION_INVALID',
      `${type} is not an application message type: use ${FIRST_APPLICATION_TYPE} to 255`,
    );
  }
  const bytes = new Uint8Array(HEADER_BYTES + body.length);
  writeHeader(bytes, 0, bytes.length, { type, code, line });
  bytes.set(body, HEADER_BYTES);
  return sendIfCredit(peer.session, bytes);
}

/** Sends an application message if the receiver has credit. Such messages are never buffered (PROTOCOL.md M-82). */
function sendIfCredit(session: Session, message: Uint8Array): boolean {
  if (session.state !== 'open' || session.credit <= 0 || message.length > session.peerMaxMessage) return false;
  session.sendData(message, 0, message.length, 1);
  return true;
}

function forward(registry: Registry, { code, bytes }: ApplicationMessage): number {
  const service = registry.service(code);
  if (service === undefined) return 0;
  let count = 0;
  for (const { session } of service.choose({ code, params: '' })) {
    if (session !== undefined && sendIfCredit(session, bytes)) count++;
  }
  return count;
}
