import {
  decodeParams,
  Flag,
  HEADER_BYTES,
  payload,
  singleMessage,
  TrunklineError,
  Type,
  writeHeader,
} from '@trunkline/proto/internal';
import { isUnchecked } from '../access/access.js';
import { ReaderFlow } from '../peers/outbox/reader-flow.js';
import type { Peer, QueueReader } from '../peers/peer.js';
import type { Bar, Caller } from './caller.js';
import { type Admin, isLive, isReload, isView } from './index.js';
import type { Watcher } from './live-views.js';

/** @limit Live views per session | {count} | Rejected */
const MAX_WATCHED = 100;

/** The highest sequence number at which a live view starts, which leaves room for all its updates. */
const MAX_START = 2 ** 48;

const encoder = new TextEncoder();

/**
 * Handles a request for service code 0, the admin API. The params are `{"show": VIEW, …}` or `{"do": ACTION, …}`, and
 * the result is one final JSON response. With `every`, the view is sent repeatedly until the session cancels the
 * request.
 */
export function answerAdmin(admin: Admin, peer: Peer, batch: Uint8Array, at: number): void {
  const fields = peer.decodeRequest(payload.request, batch, at);
  if (fields === undefined) return;
  const { request } = fields;
  const refuse = (error: unknown) => {
    if (!(error instanceof TrunklineError)) throw error;
    const { code, message, retryable, position } = error;
    peer.refuse(0, request, { code, message, retryable, position });
  };
  try {
    checkCredit(peer, request);
    const params = decodeParams(fields.params);
    const caller = callerOf(peer);
    if (isLive(params)) {
      watch(admin, caller, params, peer, fields);
      return;
    }
    const answered = admin
      .ask(caller, params)
      .then((text) => {
        // Before replying with a view, check the flow-control credit again, because other responses may have used it
        // up. The result of an action is always sent, because the action has already taken effect.
        if (isView(params)) checkCredit(peer, request);
        reply(peer, request, encoder.encode(text));
      })
      .catch(refuse)
      .catch((error) => peer.core.log.error({ failure: 'internal', error: String(error) }, 'an admin request failed'));
    peer.owedReplies++;
    void answered.then(() => peer.owedReplies--);
    if (isReload(params)) void peer.awaitReload(answered);
  } catch (error) {
    refuse(error);
  }
}

export function callerOf(peer: Peer): Caller {
  const { id, name, principal, session } = peer;
  return { via: 'session', name, barred: barOf(peer), principal, session: id, address: session.link.label };
}

/** A reverse proxy can make a remote WebSocket or HTTP client look like a local one, so these need the admin token. */
function barOf({ login, principal, session: { link } }: Peer): Bar | undefined {
  if (login === undefined) return 'dialed';
  const isWeb = link.isWebSocket === true || link.http !== undefined;
  return isWeb && isUnchecked(principal) ? 'noAdminToken' : undefined;
}

/**
 * Rejects an admin request if the session has no flow-control credit left, because admin responses cannot be buffered.
 * @throws TrunklineError LIMIT_EXCEEDED, REQUEST_INVALID
 */
function checkCredit(peer: Peer, request: number): void {
  if (request === 0) throw new TrunklineError('REQUEST_INVALID', 'a request id must not be 0');
  if (peer.session.credit > 0) return;
  throw new TrunklineError('LIMIT_EXCEEDED', 'the session has no credit left for the response', { retryable: true });
}

/** @throws TrunklineError MESSAGE_TOO_LARGE */
function reply(peer: Peer, request: number, body: Uint8Array): void {
  checkLength(peer, body);
  // The response header needs an unused subscription ID (line ID). The ID is not registered for routing, because no
  // further messages will use it.
  const line = peer.core.lines.reserve();
  accept(peer, request, line, 0);
  respond(peer, line, 1, Flag.FINAL | Flag.JSON, body);
}

function checkLength(peer: Peer, body: Uint8Array): void {
  const length = HEADER_BYTES + body.length;
  if (length <= peer.session.peerMaxMessage) return;
  throw new TrunklineError(
    'MESSAGE_TOO_LARGE',
    `the response is too large (${length} bytes): retry with a smaller limit`,
  );
}

/** Every accepted request numbers its own responses, so it has its own epoch (PROTOCOL.md M-74). */
function accept({ session, core }: Peer, request: number, line: number, sequence: number): void {
  const epoch = core.epoch(core.nextStreamSerial());
  const accepted = payload.accepted.encode({ request, status: 'live', epoch });
  session.sendEncoded(singleMessage({ type: Type.ACCEPTED, line, sequence }, accepted));
}

function respond({ session }: Peer, line: number, sequence: number, flags: number, body: Uint8Array): void {
  const bytes = new Uint8Array(HEADER_BYTES + body.length);
  writeHeader(bytes, 0, bytes.length, { type: Type.RESPONSE, line, sequence, flags });
  bytes.set(body, HEADER_BYTES);
  session.sendData(bytes, 0, bytes.length, 1);
}

/** @throws TrunklineError REQUEST_INVALID, LIMIT_EXCEEDED, or any error of `Admin.watch`. */
function watch(admin: Admin, caller: Caller, params: unknown, peer: Peer, { request, start }: payload.Request): void {
  const { requests, consumers, core } = peer;
  if (requests.has(request) || consumers.has(request)) {
    throw new TrunklineError('REQUEST_INVALID', `request id ${request} is in use`);
  }
  let watched = 0;
  for (const { code } of consumers.values()) if (code === 0) watched++;
  if (watched >= MAX_WATCHED || !core.lines.makeRoom()) {
    throw new TrunklineError('LIMIT_EXCEEDED', `too many live views: the session already has ${watched}`, {
      retryable: true,
    });
  }
  // A client whose last view had no epoch may not notice the new one, and would skip the updates up to its position.
  const sequence = Math.min(start.sequence, MAX_START);
  const watcher = new SessionWatcher(peer, request, sequence);
  try {
    watcher.end = admin.watch(caller, params, watcher);
  } catch (error) {
    core.lines.release(watcher.line);
    throw error;
  }
  consumers.set(request, watcher);
  accept(peer, request, watcher.line, sequence);
}

/** A session's subscription to a live view. */
class SessionWatcher implements Watcher, QueueReader {
  readonly code = 0;
  readonly line: number;
  /** Stops the live view. Assigned immediately after construction. */
  end: () => void = () => {};
  readonly flow = new ReaderFlow();

  constructor(
    private readonly peer: Peer,
    private readonly request: number,
    private sequence: number,
  ) {
    this.line = peer.core.lines.allocate(this);
  }

  get ready(): boolean {
    const { session, outbox, consumers } = this.peer;
    if (consumers.get(this.request) !== this || session.state !== 'open' || !this.flow.hasAllowance) return false;
    return session.credit > 0 && !outbox.waiting;
  }

  deliver(answer: Uint8Array): void {
    try {
      checkLength(this.peer, answer);
    } catch (error) {
      this.failed(error as TrunklineError);
      return;
    }
    this.flow.spend(answer.length);
    respond(this.peer, this.line, ++this.sequence, Flag.JSON, answer);
  }

  failed({ code, message }: TrunklineError): void {
    const { session } = this.peer;
    session.send({ type: Type.END, line: this.line }, payload.end.encode({ code, message }));
    this.leave();
  }

  /** Does nothing, because the next refresh of the view is driven by a timer. */
  wake(): void {}

  leave(): void {
    this.end();
    this.peer.consumers.delete(this.request);
    this.peer.core.lines.release(this.line);
  }
}
