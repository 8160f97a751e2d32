import { randomFillSync } from 'node:crypto';
import {
  isData,
  knownCode,
  type Link,
  OFFSET,
  payload,
  readU32,
  readU53,
  reportFault,
  singleMessage,
  TrunklineError,
  Type,
} from '@trunkline/proto/internal';
import { AuthenticationError } from '../../access/authentication-error.js';
import type { AdminContext } from '../../admin/context.js';
import type { Peer } from '../../peers/peer.js';
import type { FlushQueue } from './flush-queue.js';
import { allocate } from './pooled-bytes.js';

/**
 * Receive window of a session, in bytes. It bounds the responses that wait for a slow HTTP client outside the outbox.
 * @limit Unread events of a plain HTTP client | {bytes}, and {ms httpLimits.takeMs} without progress | Responses wait
 * in the outbox, and then the connection is closed.
 */
const WINDOW = 256 * 1024;
/** Number of consumed bytes after which the session grants more credit (PROTOCOL.md M-38). */
const CREDIT_STEP = 32 * 1024;
const FEATURES = [
  'notice',
  'verbs',
  'position',
  'source',
  'ids',
  'again',
  'answers',
  'tables',
  'calls',
  'load',
  'marks',
  'skip',
  'authorize',
];
const NONCE_BYTES = 9;
const NONE = new Uint8Array(0);
const IN_PROCESS = { allocate };
const LOST = new TrunklineError('SESSION_LOST', 'the dispatcher closed the session', { retryable: true });

/** Receives the messages of a session. The methods are called while the dispatcher flushes, and must not reenter it. */
export interface SessionListener {
  /** Called with consecutive data messages. The listener returns their credit with `consume`. */
  data?(batch: Uint8Array, start: number, end: number): void;
  control(type: number, batch: Uint8Array, at: number): void;
  /** Calls `done` once the HTTP client has received the data so far. */
  whenReceived?(done: () => void): void;
  /** Called once if the dispatcher ends the session, or if the HTTP client disconnects. */
  closed(reason: TrunklineError): void;
  /** Number of bytes that the HTTP client has yet to be sent. A graceful shutdown waits for them. */
  readonly unsent?: number;
}

type Resumed = NonNullable<Link['http']>['resumes'];

export const labelOf = (address: string): string => `http ${address}`;

/** Random bytes are drawn in advance, because a draw takes about as long for many nonces as for one. */
const nonces = new Uint8Array(256 * NONCE_BYTES);
let usedNonceBytes = nonces.length;

function nextNonce(): Uint8Array {
  if (usedNonceBytes === nonces.length) {
    randomFillSync(nonces);
    usedNonceBytes = 0;
  }
  usedNonceBytes += NONCE_BYTES;
  return nonces.slice(usedNonceBytes - NONCE_BYTES, usedNonceBytes);
}

/** The dispatcher's end of the in-memory link. */
class LocalLink implements Link {
  readonly label: string;
  readonly inProcess = IN_PROCESS;
  readonly http = { linger: 0, isCall: false, resumes: undefined as Resumed };

  constructor(
    readonly remoteAddress: string,
    private readonly client: LocalSession,
  ) {
    this.label = labelOf(remoteAddress);
  }

  send(batch: Uint8Array): void {
    this.client.receive(batch);
  }

  close(): void {
    this.client.end(LOST);
  }

  get unsent(): number {
    return this.client.unsent;
  }
}

/**
 * The client side of the session that serves one HTTP request. Authentication, roles, limits, the audit log and
 * clustering therefore apply as they do to an SDK. The session is opened and closed by function calls, and has no
 * heartbeats.
 */
export class LocalSession {
  /** Names the session of a stream in its event IDs. Empty for a call. */
  readonly nonce: Uint8Array;
  /** Total number of data bytes that the dispatcher allows this side to send. */
  creditLimit: number;
  private readonly link: LocalLink;
  private listener: SessionListener | undefined = undefined;
  private closedBy: TrunklineError | undefined = undefined;
  private consumed = 0;
  private granted = 0;

  constructor(
    private readonly dispatcher: Pick<AdminContext, 'host' | 'core'>,
    private readonly steps: FlushQueue,
    address: string,
    isCall: boolean,
  ) {
    this.link = new LocalLink(address, this);
    this.link.http.isCall = isCall;
    this.nonce = isCall ? NONE : nextNonce();
    this.creditLimit = dispatcher.core.context.limits.receiveWindow;
  }

  /**
   * Opens the session. Returns a promise if the token's signature has to be verified first.
   * @param previous Nonce of the session that this one resumes.
   */
  open(token: string, previous: Uint8Array = NONE): Promise<void> | undefined {
    const { maxMessage, heartbeat } = this.dispatcher.core.context.limits;
    return this.dispatcher.host.admit(this.link, {
      nonce: this.nonce,
      instance: NONE,
      previous,
      name: 'http',
      token,
      key: NONE,
      proof: NONE,
      heartbeatMs: heartbeat,
      maxMessage,
      credit: WINDOW,
      features: FEATURES,
    });
  }

  /** @throws AuthenticationError if the session was refused because its token could not be checked. */
  checkLogin(): void {
    if (this.closedBy?.code !== 'UNAUTHENTICATED' || !this.closedBy.retryable) return;
    const { message } = this.closedBy;
    throw new AuthenticationError(message, { message, retryable: true });
  }

  /** The dispatcher's state for the session. @throws TrunklineError if the session was refused or has ended. */
  get peer(): Peer {
    const session = this.dispatcher.host.sessionOf(this.link);
    if (this.closedBy !== undefined || session === undefined) throw this.closedBy ?? LOST;
    return session.owner as Peer;
  }

  /** @throws TrunklineError if the session has ended. */
  listen(listener: SessionListener): void {
    if (this.closedBy !== undefined) throw this.closedBy;
    this.listener = listener;
  }

  /** Keeps the session's stream open for `ms` after the session has ended. */
  set linger(ms: number) {
    this.link.http.linger = ms;
  }

  /** Names the session that this one resumes. If that session is still open, it yields to this one at a limit. */
  set resumes(resumed: Resumed) {
    this.link.http.resumes = resumed;
  }

  get unsent(): number {
    return this.listener?.unsent ?? 0;
  }

  /** @throws TrunklineError MESSAGE_TOO_LARGE for a message that the dispatcher would drop without an answer. */
  checked(message: Uint8Array): Uint8Array {
    const { maxMessage } = this;
    if (message.length <= maxMessage) return message;
    const isUsual = maxMessage === this.dispatcher.core.context.limits.maxMessage;
    const option = isUsual ? 'session.maxMessage' : "the role's limits.maxMessage";
    throw new TrunklineError('MESSAGE_TOO_LARGE', `the message exceeds ${option} (${maxMessage} bytes)`);
  }

  get maxMessage(): number {
    const { host, core } = this.dispatcher;
    return host.sessionOf(this.link)?.maxMessage ?? core.context.limits.maxMessage;
  }

  /** Queues a batch for the dispatcher, which may be the caller. */
  send(batch: Uint8Array): void {
    if (this.closedBy !== undefined) return;
    this.steps.add({ flush: () => this.dispatcher.host.sessionOf(this.link)?.receive(batch) });
  }

  /** Returns the credit for data that has been written to the HTTP client or discarded. */
  consume(bytes: number): void {
    this.consumed += bytes;
    if (this.consumed - this.granted < CREDIT_STEP) return;
    this.granted = this.consumed;
    this.send(singleMessage({ type: Type.CREDIT }, payload.credit.encode({ limit: this.consumed + WINDOW })));
  }

  /** Handles a batch from the dispatcher. */
  receive(batch: Uint8Array): void {
    try {
      for (let at = 0; at < batch.length && this.closedBy === undefined;) at = this.dispatch(batch, at);
    } catch (error) {
      reportFault(this.dispatcher.core.context.onFault, error);
      this.close(new TrunklineError('STATE_INVALID', 'internal error: see the dispatcher log for details'));
    }
  }

  /** Handles one control message or consecutive data messages, and returns the offset after them. */
  private dispatch(batch: Uint8Array, at: number): number {
    const type = batch[at + OFFSET.type]!;
    let end = at + readU32(batch, at);
    if (isData(type)) {
      while (end < batch.length && batch[end + OFFSET.type] === type) end += readU32(batch, end);
      if (type === Type.RESPONSE && this.listener?.data !== undefined) this.listener.data(batch, at, end);
      else this.consume(end - at);
    } else if (type === Type.BYE) {
      const { code, message, retryable } = payload.readPayload(payload.bye, batch, at);
      this.end(new TrunklineError(knownCode(code, 'CLOSED'), message || undefined, { retryable }));
    } else if (type === Type.MARK) {
      const answer = singleMessage({ type: Type.MARKED, sequence: readU53(batch, at + OFFSET.sequence) });
      if (this.listener?.whenReceived === undefined) this.send(answer);
      else this.listener.whenReceived(() => this.send(answer));
    } else if (type !== Type.HEARTBEAT) {
      if (type === Type.CREDIT) this.creditLimit = payload.readPayload(payload.credit, batch, at).limit;
      this.listener?.control(type, batch, at);
    }
    return end;
  }

  /** Ends the session from this side. If the reason is retryable, the dispatcher expects the client to resume. */
  close(reason: TrunklineError): void {
    if (this.closedBy !== undefined) return;
    const { host } = this.dispatcher;
    this.end(reason);
    const flush = () => {
      const session = host.sessionOf(this.link);
      // Without a session, the authentication may still be pending.
      if (session === undefined) host.onDown(this.link, reason.message);
      else session.end(reason);
    };
    this.steps.add({ flush });
  }

  /** Records that the session has ended, and releases the listener, because the dispatcher may remember the link. */
  end(reason: TrunklineError): void {
    const { listener } = this;
    this.closedBy ??= reason;
    this.listener = undefined;
    listener?.closed(reason);
  }
}
