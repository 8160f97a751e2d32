import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Principal } from '../../access/access.js';
import type { Revocation } from '../../access/audit.js';
import type { LivePrincipal, PrincipalHolder } from '../../access/live-principals.js';
import type { AmqpDrain } from '../broker/drain.js';
import type { BrokerConnection, ConnectionDetails, ConnectionPort } from '../broker/ports.js';
import { readU16BE } from '../codec/big-endian.js';
import { decodeMethod, type Method, type MethodArguments } from '../codec/methods.js';
import { AmqpError } from '../codec/reply.js';
import { EMPTY_TABLE, type FieldTable } from '../codec/table.js';
import { AmqpPermissions } from '../permissions.js';
import { methodIn, replyText } from './channel.js';
import { type ChannelHost, Channels } from './channels.js';
import type { AmqpLogin, AmqpSettings, AmqpUser, ClientSocket } from './connection-settings.js';
import { FRAME_EXTRA, FRAME_HEAD, FRAME_TYPE, FrameDecoder, type FrameSink } from './frames.js';
import {
  capabilitiesOf,
  checkTune,
  isProtocolHeader,
  MIN_FRAME,
  PROTOCOL_HEADER,
  readCredentials,
  serverProperties,
  TUNE,
} from './handshake.js';
import { FrameOutput } from './output.js';
import { ReadSlices, type SlicedReader } from './read-slices.js';

/**
 * Phase of an AMQP connection.
 *
 * - `header`: waiting for the protocol header.
 * - `start`, `tune`, `open`: waiting for the client's part of that handshake step.
 * - `login`: authentication is in progress.
 * - `closing`: either side has sent `connection.close`.
 */
export type ConnectionPhase = 'header' | 'start' | 'login' | 'tune' | 'open' | 'running' | 'closing' | 'closed';

const transitions: Readonly<Record<ConnectionPhase, readonly ConnectionPhase[]>> = {
  header: ['start', 'closed'],
  start: ['login', 'closing', 'closed'],
  login: ['tune', 'closing', 'closed'],
  tune: ['open', 'closing', 'closed'],
  open: ['running', 'closing', 'closed'],
  running: ['closing', 'closed'],
  closing: ['closed'],
  closed: [],
};

/**
 * Timeout for a new client to complete the AMQP handshake, in milliseconds.
 * @limit Handshake | {ms} | The connection is closed.
 */
export const HANDSHAKE_MS = 10_000;
/**
 * Delay before closing the socket after a failed login, in milliseconds, to slow down password guessing. Applies to
 * clients that do not support `authentication_failure_close`.
 */
const REFUSED_MS = 1000;
/** Timeout for the client's reply to `connection.close`, in milliseconds. */
const CLOSE_MS = 10_000;
/** Interval at which a blocked connection checks that its client is still there, in milliseconds. */
const PROBE_MS = 1000;
/** The bytes that Node.js reads from a socket after it has been paused. */
const READ_AHEAD = 64 * 1024;
/**
 * Backpressure threshold, in bytes. Deliveries pause while this much data is waiting to be written to the socket.
 * @limit Output that a client has not read | {bytes} | Deliveries pause. For replies and returns, reading stops.
 */
const MAX_UNSENT = 1024 * 1024;
/**
 * Maximum total size of the frames that channels queue while waiting for the broker, in bytes. At this limit, the
 * connection stops reading.
 */
const MAX_DEFERRED = 1024 * 1024;
/** Number of heartbeat intervals without traffic after which a client is considered dead. */
const MISSED_HEARTBEATS = 2;
const CHECKS_PER_HEARTBEAT = 2;

/** Timer kinds, which distinguish the connection's timers in `onTimer`. */
const TIMEOUT = 0;
const HEARTBEAT = 1;
const PROBE = 2;

/** An AMQP client connection. Handles the handshake, channel 0 methods, heartbeats and closing. */
export class AmqpConnection
  implements FrameSink, ChannelHost, ConnectionPort, PrincipalHolder, SlicedReader, TimerOwner
{
  phase: ConnectionPhase = 'header';
  readonly output: FrameOutput;
  readonly channels = new Channels(this);
  clientProperties: FieldTable = EMPTY_TABLE;
  private login: LivePrincipal | undefined = undefined;
  private uncountSession: (() => void) | undefined = undefined;
  private permissions: AmqpPermissions | undefined = undefined;
  /** The latest `connection.update-secret`. Renewals apply in the order in which the client sent them. */
  private renewal: Promise<void> | undefined = undefined;
  vhost = '';
  maxBody: number = MIN_FRAME - FRAME_EXTRA;
  channelMax: number = TUNE.channelMax;
  wantsCancel = false;
  private capabilities: ReadonlySet<string> = new Set();
  private readonly decoder = new FrameDecoder(this, MIN_FRAME);
  private opened: BrokerConnection | undefined = undefined;
  private isDraining = false;
  private currentDrain: AmqpDrain | undefined = undefined;
  private header: Uint8Array | undefined = new Uint8Array(0);
  private mechanism = '';
  /** Negotiated heartbeat interval in milliseconds, or 0 if heartbeats are disabled. */
  private heartbeat = 0;
  private readonly timeout = new Timer(this, TIMEOUT);
  private readonly heartbeats = new Timer(this, HEARTBEAT);
  private readonly probes = new Timer(this, PROBE);
  /**
   * Number of heartbeat checks since data last arrived. Counting checks instead of time keeps a pause of this process
   * from counting against the client.
   */
  private silentChecks = 0;
  /** Whether reading from the socket is paused. */
  paused = false;
  private consumersWait = false;
  /** Number of consumer tags generated so far. */
  private tags = 0;
  private notifiedBlocked = false;
  /** Set when the client closes or disconnects. Resolves after its pending methods have been processed. */
  private left: Promise<void> | undefined = undefined;

  /**
   * @param certificateName Common name of the client certificate, or an empty string if there is none.
   * @param over Called once, after the connection has released all its resources.
   * @param slices Shared by all connections of a listener.
   */
  constructor(
    private readonly socket: ClientSocket,
    readonly peer: string,
    private readonly settings: AmqpSettings,
    private readonly certificateName: string,
    private readonly over: (connection: AmqpConnection) => void,
    private readonly slices = new ReadSlices(settings.context),
  ) {
    const { flusher, timers } = settings.context;
    this.output = new FrameOutput(
      socket,
      flusher,
      () => this.channels.writeConfirms(),
      () => this.drained(),
    );
    timers.start(this.timeout, HANDSHAKE_MS);
    socket.on('data', (chunk) => this.guard(() => this.receive(chunk)));
    socket.on('drain', () => this.guard(() => this.drained()));
    socket.on('error', () => socket.destroy());
    socket.on('close', () => this.guard(() => this.socketClosed()));
  }

  get maxMessage(): number {
    const { maxMessage } = this.settings;
    return this.login?.current.role.maxMessage(maxMessage) ?? maxMessage;
  }

  get broker(): BrokerConnection {
    return this.opened!;
  }

  get ready(): boolean {
    // Report a closed socket as not writable. Messages delivered to it would be requeued and reach the next consumer
    // marked as redelivered.
    if (this.output.closed) return false;
    // A full socket stays closed to all consumers until it has drained. Otherwise a consumer that keeps refilling the
    // socket would prevent the `drain` event that the other consumers wait for.
    this.consumersWait ||= this.output.waiting >= MAX_UNSENT;
    return !this.consumersWait;
  }

  newConsumerTag(): string {
    const random = Buffer.from(this.settings.context.random.bytes(12)).toString('base64url');
    return `amq.ctag-${random}${++this.tags}`;
  }

  private transition(phase: ConnectionPhase): void {
    if (!transitions[this.phase].includes(phase))
      throw new Error(`invalid connection phase transition from ${this.phase} to ${phase}`);
    this.phase = phase;
  }

  /** Runs an event handler or background task, so that a failure closes this connection instead of the process. */
  private guard(work: () => unknown): void {
    try {
      const result = work();
      if (result instanceof Promise) result.catch((error) => this.fail(error, 0));
    } catch (error) {
      this.fail(error, 0);
    }
  }

  // ---- Receiving ----

  private receive(chunk: Uint8Array): void {
    this.slices.submit(this, chunk);
    if (this.slices.holds(this)) this.read(false);
  }

  decode(chunk: Uint8Array): void {
    if (this.phase !== 'closed') this.guard(() => this.decodeFrames(chunk));
  }

  private decodeFrames(chunk: Uint8Array): void {
    this.silentChecks = 0;
    try {
      const rest = this.header === undefined ? chunk : this.readHeader(this.header, chunk);
      if (rest.length > 0) this.decoder.read(rest);
    } catch (error) {
      this.fail(error, 0);
    }
    this.channels.flushInput();
    this.checkReading();
    if (this.opened?.blockedReason !== undefined) this.notifyBlocked(this.opened.blockedReason);
  }

  /** Reads the 8-byte protocol header, and returns the bytes that follow it. */
  private readHeader(before: Uint8Array, chunk: Uint8Array): Uint8Array {
    const bytes = before.length === 0 ? chunk : Buffer.concat([before, chunk]);
    if (bytes.length < PROTOCOL_HEADER.length) {
      this.header = bytes.slice();
      return bytes.subarray(bytes.length);
    }
    this.header = undefined;
    if (!isProtocolHeader(bytes)) {
      // Reply with the supported protocol version before closing.
      this.socket.end(PROTOCOL_HEADER);
      this.transition('closed');
      return bytes.subarray(bytes.length);
    }
    this.transition('start');
    this.output.method(0, 'connection.start', {
      versionMajor: 0,
      versionMinor: 9,
      serverProperties: serverProperties(this.settings.version),
      mechanisms: this.certificateName === '' ? 'PLAIN AMQPLAIN' : 'PLAIN AMQPLAIN EXTERNAL',
      locales: 'en_US',
    });
    return bytes.subarray(PROTOCOL_HEADER.length);
  }

  frame(bytes: Uint8Array, at: number, end: number, limit: number): number {
    if (this.left !== undefined) return end;
    const channel = readU16BE(bytes, at + 1);
    if (this.phase === 'running' && channel !== 0 && bytes[at] !== FRAME_TYPE.heartbeat) {
      return this.channels.frame(channel, bytes, at, end, limit);
    }
    if (this.phase !== 'closed') this.ownFrame(bytes[at]!, channel, bytes, at, end);
    return end;
  }

  /** @throws AmqpError */
  private ownFrame(type: number, channel: number, bytes: Uint8Array, at: number, end: number): void {
    if (type === FRAME_TYPE.heartbeat && channel === 0) return;
    if (this.phase === 'closing' && (type !== FRAME_TYPE.method || channel !== 0)) return;
    if (type !== FRAME_TYPE.method || channel !== 0) {
      throw new AmqpError('UNEXPECTED_FRAME', `unexpected frame of type ${type} on channel ${channel}`);
    }
    const method = decodeMethod(bytes.subarray(at + FRAME_HEAD, end - 1));
    try {
      this.method(method);
    } catch (error) {
      this.fail(error, methodIn(bytes, at));
    }
  }

  takesParts(channel: number): boolean {
    return this.phase === 'running' && this.channels.get(channel)?.takesParts === true;
  }

  bodyPart(channel: number, bytes: Uint8Array, start: number, end: number): void {
    this.channels.bodyPart(channel, bytes, start, end);
  }

  // ---- Channel 0 methods ----

  /** @throws AmqpError */
  private method(method: Method): void {
    const { phase } = this;
    if (method.name === 'connection.close-ok' && phase === 'closing') this.socket.end();
    else if (method.name === 'connection.close') this.guard(() => this.closeForClient());
    else if (phase === 'closing') return;
    else if (method.name === 'connection.start-ok' && phase === 'start') this.started(method.args);
    else if (method.name === 'connection.tune-ok' && phase === 'tune') this.tuned(method.args);
    else if (method.name === 'connection.open' && phase === 'open') this.open(method.args.virtualHost);
    else if (method.name === 'connection.update-secret' && phase === 'running') {
      this.renewal = this.updateSecret(method.args.newSecret, this.renewal).catch((error) => this.fail(error, 0));
    } else {
      throw new AmqpError('CHANNEL_ERROR', `unexpected method in connection state ${phase}: ${method.name}`);
    }
  }

  private started({ clientProperties, mechanism, response }: MethodArguments<'connection.start-ok'>): void {
    this.clientProperties = clientProperties;
    this.capabilities = capabilitiesOf(clientProperties);
    this.wantsCancel = this.capabilities.has('consumer_cancel_notify');
    this.mechanism = mechanism;
    this.transition('login');
    const isExternal = mechanism === 'EXTERNAL' && this.certificateName !== '';
    if (!isExternal && mechanism !== 'PLAIN' && mechanism !== 'AMQPLAIN') {
      throw new AmqpError('COMMAND_INVALID', `unknown authentication mechanism '${mechanism}'`);
    }
    const shown = isExternal ? { user: this.certificateName, password: '' } : readCredentials(mechanism, response);
    this.guard(() => this.logIn(shown.user, shown.password));
  }

  private async logIn(user: string, password: string): Promise<void> {
    const { mechanism, peer } = this;
    const found = await this.authenticate({ mechanism, user, password, peer });
    if (this.phase !== 'login' || this.output.closed) return;
    if (found === undefined) {
      this.refuse();
      return;
    }
    this.uncountSession = this.settings.countSession?.(found.principal, peer);
    this.login = this.settings.principals.add(found.principal, this);
    this.permissions = new AmqpPermissions(found.name, this.login, peer, this.settings.audit, this.socket.entry);
    this.transition('tune');
    this.output.method(0, 'connection.tune', TUNE);
  }

  private async authenticate(login: AmqpLogin): Promise<AmqpUser | undefined> {
    const found = await this.settings.logIn(login);
    const { entry } = this.socket;
    return found === undefined || entry === undefined || (await entry.logIn(login, this)) ? found : undefined;
  }

  private refuse(): void {
    const text = `Login was refused using authentication mechanism ${this.mechanism}. For details see the broker logfile.`;
    if (this.capabilities.has('authentication_failure_close')) this.close(new AmqpError('ACCESS_REFUSED', text), 0);
    else this.settings.context.timers.start(this.timeout, REFUSED_MS);
  }

  private tuned(choice: MethodArguments<'connection.tune-ok'>): void {
    checkTune(choice);
    const { channelMax, frameMax, heartbeat } = choice;
    this.channelMax = channelMax;
    this.maxBody = frameMax - FRAME_EXTRA;
    this.decoder.maxFrame = frameMax;
    this.heartbeat = heartbeat * 1000;
    if (heartbeat > 0) this.settings.context.timers.start(this.heartbeats, this.heartbeat / CHECKS_PER_HEARTBEAT);
    this.transition('open');
  }

  private open(vhost: string): void {
    const { broker, context, log } = this.settings;
    const { user } = this.permissions!;
    const allows = this.permissions!.enter(vhost);
    const refusedUserId = (userId: string) => this.permissions!.denied('user_id', userId);
    this.opened = broker.connect(
      { vhost, user, peer: this.peer, allows, refusedUserId, details: this.details() },
      this,
    );
    if (this.isDraining) this.opened.drain(this.currentDrain);
    this.vhost = vhost;
    context.timers.stop(this.timeout);
    this.transition('running');
    this.output.method(0, 'connection.open-ok', {});
    log.info({ peer: this.peer, user, vhost }, 'AMQP connection open');
  }

  private details(): ConnectionDetails {
    const { socket, clientProperties: client, mechanism, channelMax } = this;
    return {
      client,
      local: `${socket.localAddress ?? ''}:${socket.localPort ?? ''}`,
      tls: 'encrypted' in socket,
      mechanism,
      channelMax,
      frameMax: this.maxBody + FRAME_EXTRA,
      heartbeat: this.heartbeat / 1000,
    };
  }

  /** Handles `connection.update-secret`, which replaces a JWT. For other credentials, the new secret is ignored. */
  private async updateSecret(secret: string | Uint8Array, previous: Promise<void> | undefined): Promise<void> {
    const { peer, mechanism } = this;
    if (previous !== undefined) await previous;
    if (this.phase === 'running' && this.login!.current.by === 'signature') {
      const password = typeof secret === 'string' ? secret : '';
      const found = await this.authenticate({ mechanism, user: this.permissions!.user, password, peer });
      if (found === undefined) throw new AmqpError('NOT_ALLOWED', 'the new secret was rejected');
      if (!this.login!.renew(found.principal)) {
        this.permissions!.denied('renew', found.name);
        throw new AmqpError('NOT_ALLOWED', 'the new secret belongs to a different user');
      }
    }
    if (this.phase === 'running') this.output.method(0, 'connection.update-secret-ok', {});
  }

  permissionsChanged(): void {
    if (this.phase !== 'running') return;
    if (!this.permissions!.mayEnter(this.vhost)) this.accessRevoked({ reason: 'the role has changed' });
    else for (const channel of this.channels) this.guard(() => channel.permissionsChanged());
  }

  countAmqpLosses(next: Principal | undefined): number {
    const { vhost } = this;
    let count = 0;
    for (const { consumedQueues } of this.phase === 'running' ? this.channels : []) {
      // One forbidden consumer closes its whole channel.
      if (consumedQueues.some((name) => !next?.role.allowsIn(vhost, 'read', name))) count += consumedQueues.length;
    }
    return count;
  }

  accessRevoked(revocation: Revocation): void {
    if (this.phase === 'closing' || this.phase === 'closed') return;
    this.permissions?.revoked(revocation);
    if (this.phase === 'running') this.broker.drain();
    this.close(new AmqpError('CONNECTION_FORCED', `access was revoked: ${revocation.reason}`), 0);
  }

  // ---- Flow control ----

  deferredChanged(): void {
    if (this.paused) this.checkReading();
    else if (this.channels.waiting === 0) this.reportUnread();
  }

  /** Called when a tunnel, which cannot stop its sender at once, has buffered more input. */
  inputBuffered(): void {
    if (this.phase !== 'running') return;
    this.reportUnread();
    this.guard(() => this.broker.checkUnread());
  }

  private reportUnread(): void {
    this.opened?.unread(this.channels.waiting + (this.paused ? Math.max(READ_AHEAD, this.socket.readableLength) : 0));
  }

  resume(): void {
    this.checkReading();
  }

  private checkReading(): void {
    if (this.slices.holds(this)) return;
    if (this.phase !== 'running') {
      if (this.paused) this.read(true);
      return;
    }
    // A client that does not read its replies must not send more requests. Unread deliveries do not count, because
    // they have their own limit, and a single-threaded client may be blocked in a write until this side reads.
    const isUnread = this.output.replyBytes >= MAX_UNSENT && this.output.waiting >= MAX_UNSENT;
    this.read(!isUnread && this.channels.waiting < MAX_DEFERRED && !this.broker.congested);
    this.reportUnread();
    if (this.paused && !this.probes.active && !this.output.closed)
      this.settings.context.timers.start(this.probes, PROBE_MS);
  }

  /**
   * A paused socket does not report that the client has gone, because the end of the stream follows the unread data. Only
   * a write reveals it. Until then, the client's unacknowledged messages could not be requeued.
   */
  private probe(): void {
    if (!this.paused || this.phase !== 'running') return;
    this.settings.context.timers.start(this.probes, PROBE_MS);
    this.reportUnread();
    if (this.broker.blockedReason === undefined) return;
    if (this.socket.hasEnded === true) this.socket.destroy();
    else this.output.heartbeat();
  }

  private read(on: boolean): void {
    if (this.paused !== on) return;
    this.paused = !on;
    if (on) this.socket.resume();
    else this.socket.pause();
  }

  private drained(): void {
    this.output.replyBytes = 0;
    if (this.paused) this.checkReading();
    if (!this.consumersWait || this.phase !== 'running') return;
    this.consumersWait = false;
    this.broker.wake();
  }

  blocked(reason: string): void {
    this.notifyBlocked(reason);
    // Defer the acknowledgements, because an alarm can start in the middle of a delivery or a publish.
    void Promise.resolve().then(() => this.channels.publishersBlocked());
  }

  /** Sends `connection.blocked`, but only to clients that support it and have published. */
  private notifyBlocked(reason: string): void {
    if (this.notifiedBlocked || this.phase !== 'running' || !this.capabilities.has('connection.blocked')) return;
    if (![...this.channels].some(({ publishes }) => publishes.any)) return;
    this.notifiedBlocked = true;
    this.output.method(0, 'connection.blocked', { reason: replyText(reason) });
  }

  unblocked(): void {
    if (this.phase === 'running' && this.notifiedBlocked) this.output.method(0, 'connection.unblocked', {});
    this.notifiedBlocked = false;
  }

  onTimer({ kind }: Timer): void {
    if (kind === TIMEOUT) this.timedOut();
    else if (kind === PROBE) this.probe();
    else this.beat();
  }

  /** Time to wait for the pending methods of a client that has left, in milliseconds. */
  private get leaveMs(): number {
    return this.output.closed && this.opened?.blockedReason !== undefined ? PROBE_MS : CLOSE_MS;
  }

  private timedOut(): void {
    // The client has disconnected, so stop enforcing the order of its methods. Otherwise its remaining publishes would
    // be lost.
    if (this.channels.liftBarriers()) {
      this.settings.context.timers.start(this.timeout, this.leaveMs);
      return;
    }
    this.channels.abortIdleWait();
    this.socket.destroy();
  }

  private beat(): void {
    const { context, log } = this.settings;
    if (!this.paused && ++this.silentChecks > MISSED_HEARTBEATS * CHECKS_PER_HEARTBEAT) {
      const silence = this.heartbeat * MISSED_HEARTBEATS;
      log.warn({ failure: 'amqp', peer: this.peer, silence }, 'AMQP client missed its heartbeats');
      this.socket.destroy();
      return;
    }
    if (!this.output.sent) this.output.heartbeat();
    this.output.sent = false;
    context.timers.start(this.heartbeats, this.heartbeat / CHECKS_PER_HEARTBEAT);
  }

  // ---- Closing ----

  fail(error: unknown, method: number): void {
    const { log, context } = this.settings;
    if (error instanceof AmqpError) this.close(error, method);
    else {
      context.onFault?.(error);
      log.error({ peer: this.peer, error: String(error) }, 'AMQP connection failed with an internal error');
      this.close(new AmqpError('INTERNAL_ERROR', 'internal error; see the dispatcher log for details'), method);
    }
  }

  channelFailed({ reply, message }: AmqpError): void {
    // A denied operation is counted through the audit log.
    const failure = reply === 'ACCESS_REFUSED' ? undefined : 'amqp';
    this.settings.log.debug({ failure, peer: this.peer, error: message }, 'AMQP channel closed by the server');
  }

  ended(error: AmqpError): void {
    this.close(error, 0);
  }

  /** Stops the deliveries that `drain` does not allow. The client can still log in, publish and acknowledge. */
  drain(drain?: AmqpDrain): void {
    if (drain?.scope === 'node' && this.isDraining) return;
    this.isDraining = true;
    this.currentDrain = drain;
    this.opened?.drain(drain);
  }

  get hasUnacknowledged(): boolean {
    return this.phase === 'running' && this.broker.hasUnacknowledged;
  }

  /** Stops all deliveries first, so that no connection receives the messages that another leaves behind. */
  static shutDownAll(connections: readonly AmqpConnection[]): void {
    for (const connection of connections) connection.drain();
    for (const connection of connections) connection.shutDown();
  }

  /** Closes the connection because the broker is shutting down. */
  shutDown(): void {
    this.drain();
    if (this.phase === 'header') this.destroy();
    else
      this.close(
        new AmqpError('CONNECTION_FORCED', "broker forced connection closure with reason 'shutdown'"),
        0,
        'debug',
      );
  }

  /**
   * Sends `connection.close`. Does nothing if the client has not yet sent the protocol header, or the connection is
   * already closing.
   */
  close(error: AmqpError, method: number, level: 'warn' | 'debug' = 'warn'): void {
    const { phase } = this;
    if (phase === 'closing' || phase === 'closed' || phase === 'header') return;
    const { log, context } = this.settings;
    // Shutdowns and operators force a connection to close, and a failed login is counted through the audit log.
    const isLoggedIn = this.permissions !== undefined;
    const isFailure = error.reply !== 'CONNECTION_FORCED' && (isLoggedIn || error.reply !== 'ACCESS_REFUSED');
    log[level](
      { ...(isFailure && { failure: 'amqp' }), peer: this.peer, user: this.permissions?.user, error: error.message },
      'AMQP connection closed by the server',
    );
    this.guard(() => this.finish());
    this.output.method(0, 'connection.close', {
      replyCode: error.code,
      replyText: replyText(error.message),
      classId: method >>> 16,
      methodId: method & 0xffff,
    });
    context.timers.start(this.timeout, CLOSE_MS);
    // After a malformed frame, the rest of the input cannot be parsed, so do not wait for `close-ok`.
    if (error.reply !== 'FRAME_ERROR') return;
    this.output.flush();
    this.socket.end();
  }

  /** Handles the client's `connection.close`. Exclusive queues are deleted before `close-ok` is sent. */
  private async closeForClient(): Promise<void> {
    if (this.phase !== 'closing') await this.leave();
    if (this.phase === 'closed') return;
    this.output.method(0, 'connection.close-ok', {});
    this.output.flush();
    this.socket.end();
  }

  /** Finishes the methods that the client sent before closing, and then releases the connection's resources. */
  private leave(): Promise<void> {
    this.settings.context.timers.start(this.timeout, this.leaveMs);
    this.left ??= this.leaveNow().catch((error) => this.fail(error, 0));
    return this.left;
  }

  private async leaveNow(): Promise<void> {
    await this.channels.whenSettled();
    // The dispatcher may have closed the connection during the wait.
    if (this.phase !== 'closing') await this.finish();
  }

  /** Closes the channels and releases the connection's resources in the broker. */
  private finish(): Promise<void> | undefined {
    // Change the phase first, so that an error in the channels' last input does not start a second close.
    this.transition('closing');
    this.channels.end();
    this.checkReading();
    return this.opened?.close();
  }

  /** Destroys the socket immediately, without a closing handshake. */
  destroy(): void {
    this.socket.destroy();
  }

  private async socketClosed(): Promise<void> {
    const { timers } = this.settings.context;
    this.output.closed = true;
    this.slices.flush(this);
    timers.stop(this.heartbeats);
    timers.stop(this.probes);
    this.uncountSession?.();
    if (this.phase === 'running') await this.leave();
    this.login?.release();
    timers.stop(this.timeout);
    if (this.phase !== 'closed') this.transition('closed');
    this.over(this);
  }
}
