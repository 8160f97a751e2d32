import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Dealer, Event, SocketOptions } from 'zeromq';
import { HANDSHAKE_REFUSED, type LinkEvents, UNANSWERED } from '../../ports.js';
import { type Address, formatAddress, hostText, isIPv6 } from '../address.js';
import { HandshakeTimeout, NO_CONNECTION, reconnectPause, spread } from '../reconnect.js';
import { numericHost } from '../resolve.js';
import type { Dialled } from '../socket-transport.js';
import { zeromq } from './library.js';
import { ended, monitorLoop, plainBytes, type Receiver, receiveLoop } from './receive.js';
import { socketOptions, type ZmqSettings } from './settings.js';

/** A reconnect interval long enough to disable ZeroMQ's own reconnection, in milliseconds. */
const neverMs = 3_600_000;

interface DialledOptions {
  /** Returns the CURVE socket options. Called for each attempt, so that changed keys apply to the next connection. */
  security(): SocketOptions<Dealer>;
  /** Called once when the link has fully closed. */
  over(link: ZmqOutgoingLink): void;
}

/**
 * Outgoing link that uses a new DEALER socket for each connection attempt. ZeroMQ's own reconnection is unsuitable: it
 * stops permanently after a protocol error (oversized batch, wrong server, refused handshake), and it resolves a host
 * name only once, in its I/O thread.
 */
export class ZmqOutgoingLink implements Dialled {
  readonly label: string;
  trouble = '';
  readonly #target: Address;
  readonly #events: LinkEvents;
  readonly #settings: ZmqSettings;
  readonly #more: DialledOptions;
  readonly #handshake: HandshakeTimeout;
  readonly #ending = new Set<Promise<unknown>>();
  #socket: Dealer | undefined;
  #receiver: Receiver | undefined;
  #up = false;
  #closed = false;
  #draining = false;
  #refusalNotified = false;
  /** Whether the peer rejected this side's keys in the last attempt. */
  #keysRejected = false;
  #timer: NodeJS.Timeout | undefined;
  /** Number of attempts since the link was last up. It selects the backoff and one of the host's IP addresses. */
  #attempts = 0;

  constructor(target: Address, events: LinkEvents, settings: ZmqSettings, more: DialledOptions) {
    this.label = formatAddress(target);
    this.#target = target;
    this.#events = events;
    this.#settings = settings;
    this.#more = more;
    this.#handshake = new HandshakeTimeout(settings.handshakeTimeoutMs);
    // Connect in a microtask, so that no event fires before the caller has the link.
    queueMicrotask(() => void this.#dial());
  }

  send(batch: Uint8Array): void {
    const socket = this.#socket;
    if (!this.#up || socket === undefined) {
      this.#settings.counters.droppedSends++;
      return;
    }
    // With a send timeout of 0, `send` never waits. It rejects only if the connection is gone.
    socket.send(batch).then(undefined, () => {
      this.#settings.counters.droppedSends++;
      this.#lost(socket, 'connection lost');
    });
  }

  extendHandshake(ms: number): void {
    this.#handshake.extend(ms);
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#up = false;
    clearTimeout(this.#timer);
    this.#socket?.close();
    this.#socket = undefined;
    void this.gone().then(() => this.#more.over(this));
  }

  /** Reconnects immediately after a key change if the peer had rejected the old keys. */
  keysChanged(): void {
    if (!this.#keysRejected || this.#socket !== undefined || this.#closed) return;
    clearTimeout(this.#timer);
    this.#keysRejected = false;
    void this.#dial();
  }

  /** Resolves when all of the link's sockets, including earlier ones, have closed. */
  async gone(): Promise<void> {
    await ended(Promise.all(this.#ending), this.#settings);
  }

  async #dial(): Promise<void> {
    if (this.#closed) return;
    this.#keysRejected = false;
    const target = this.#target;
    if (target.scheme === 'ipc') return this.#connect(formatAddress(target), false);
    const host = await numericHost(target.host, this.#attempts);
    if (this.#closed) return;
    if (host === undefined) {
      this.trouble = 'the host name cannot be resolved';
      this.#settings.log.warn({ link: this.label }, this.trouble);
      return this.#scheduleReconnect();
    }
    this.#connect(`tcp://${hostText(host)}:${target.port}`, isIPv6(host));
  }

  #connect(endpoint: string, ipv6: boolean): void {
    const settings = this.#settings;
    const socket = new (zeromq().Dealer)({
      ...socketOptions(settings),
      ipv6,
      // Enable ZeroMQ's `immediate` option only for polled sockets. These get no monitor events, so they detect a
      // connection by becoming writable, which requires the option. They also leave reconnecting to ZeroMQ. Other
      // sockets avoid the option, because it discards unread messages when a connection ends (as does a reconnect
      // interval of -1).
      immediate: settings.polled,
      reconnectInterval: settings.polled ? settings.reconnectMs : neverMs,
      reconnectMaxInterval: settings.polled ? settings.reconnectMaxMs : 0,
      connectTimeout: settings.connectTimeoutMs,
      ...this.#more.security(),
    });
    this.#socket = socket;
    if (!settings.polled) {
      const gone: Promise<unknown> = monitorLoop(socket, settings, (event) => this.#monitored(socket, event));
      this.#ending.add(gone);
      void gone.then(() => this.#ending.delete(gone));
    }
    this.#limit(socket, settings.connectTimeoutMs + settings.handshakeTimeoutMs, NO_CONNECTION);
    try {
      socket.connect(endpoint);
    } catch (error) {
      settings.counters.faults++;
      settings.log.error({ err: error, link: this.label }, 'connecting failed');
      this.#lost(socket, 'connecting failed');
      return;
    }
    const link = this;
    this.#receiver = {
      take: (frames) => this.#take(frames),
      stepEnd: () => this.#events.onStepEnd?.(),
      tick: () => this.#tick(socket),
      get ended() {
        return link.#socket !== socket;
      },
    };
    void receiveLoop(socket, this.#receiver, settings);
  }

  #take(frames: Buffer[]): number {
    const batch = frames[0];
    if (frames.length !== 1 || batch === undefined) {
      this.#settings.counters.droppedFrames++;
      return frames.reduce((sum, frame) => sum + frame.length, 0);
    }
    this.#events.onBatch(this, plainBytes(batch));
    return batch.length;
  }

  #tick(socket: Dealer): void {
    if (socket.writable) this.#connected(socket);
    else if (this.#up) this.#lost(socket, 'connection lost');
  }

  #monitored(socket: Dealer, event: Event): void {
    if (this.#socket !== socket) return;
    if (event.type === 'connect') this.#limit(socket, this.#handshake.ms, UNANSWERED);
    else if (event.type === 'handshake') this.#connected(socket);
    else if (event.type === 'close') this.#lost(socket, NO_CONNECTION);
    else if (event.type === 'disconnect') this.#lost(socket, this.#up ? 'connection lost' : NO_CONNECTION);
    else if (event.type.startsWith('handshake:error')) {
      this.#keysRejected = event.type === 'handshake:error:auth';
      this.#lost(socket, this.#refusal(event.type));
    }
  }

  /**
   * Classifies a handshake error. With CURVE, a disconnect during the handshake means that the keys were rejected.
   * Without CURVE, it means that the peer is shutting down.
   */
  #refusal(type: string): string {
    if (type === 'handshake:error:other' && this.#more.security().curveServerKey === undefined) return NO_CONNECTION;
    return HANDSHAKE_REFUSED;
  }

  #connected(socket: Dealer): void {
    if (this.#up || this.#draining || this.#socket !== socket) return;
    clearTimeout(this.#timer);
    this.#up = true;
    this.trouble = '';
    this.#attempts = 0;
    this.#handshake.reset();
    this.#refusalNotified = false;
    this.#settings.log.info({ link: this.label }, 'link up');
    this.#events.onUp?.(this);
  }

  #lost(socket: Dealer, reason: string): void {
    if (this.#socket !== socket || this.#draining) return;
    clearTimeout(this.#timer);
    if (this.#up) void this.#drain(socket, reason);
    else this.#ended(socket, reason, false);
  }

  /** Reads the messages that arrived before the connection broke, then closes the socket. */
  async #drain(socket: Dealer, reason: string): Promise<void> {
    this.#up = false;
    this.#draining = true;
    // Send an empty message, because sending wakes a pending `receive` call on the same socket. The connection is down,
    // so the message never reaches the peer.
    if (!this.#settings.polled) socket.send('').then(undefined, () => {});
    for (let quiet = 0; quiet < 2 && this.#socket === socket;) {
      await nextTurn();
      quiet = this.#settings.polled || this.#receiver?.waiting ? quiet + 1 : 0;
    }
    this.#draining = false;
    if (this.#socket === socket) this.#ended(socket, reason, true);
  }

  #ended(socket: Dealer, reason: string, wasUp: boolean): void {
    this.#socket = undefined;
    this.trouble = reason;
    // Discard unsent batches, which were meant for the lost connection.
    socket.linger = 0;
    socket.close();
    if (reason === UNANSWERED) this.#handshake.expired();
    const refused = reason === HANDSHAKE_REFUSED || reason === UNANSWERED;
    if (refused) this.#settings.counters.refusedHandshakes++;
    const notify = wasUp || (refused && !this.#refusalNotified);
    this.#refusalNotified ||= refused;
    this.#scheduleReconnect();
    if (!notify) return;
    this.#settings.log.warn({ link: this.label, reason }, 'link down');
    this.#events.onDown?.(this, reason);
  }

  #scheduleReconnect(): void {
    const pause = reconnectPause(this.#attempts++, this.#settings);
    this.#timer = setTimeout(() => void this.#dial(), this.#keysRejected ? spread(this.#settings.refusedMs) : pause);
  }

  #limit(socket: Dealer, limitMs: number, reason: string): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#lost(socket, reason), limitMs);
  }
}
