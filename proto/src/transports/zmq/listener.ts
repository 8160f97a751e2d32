import { randomInt } from 'node:crypto';
import type { Event, Router, SocketOptions } from 'zeromq';
import { TrunklineError } from '../../errors.js';
import type { Link, LinkEvents } from '../../ports.js';
import { type Bindable, SEVERAL_FRAMES } from '../listening.js';
import { RateLimitedWarnings } from '../rate-limited-warnings.js';
import { zeromq } from './library.js';
import { ended, monitorLoop, plainBytes, receiveLoop } from './receive.js';
import { socketOptions, type ZmqSettings } from './settings.js';

/**
 * Delay between a disconnect event and the search for the disconnected peer, in milliseconds. ZeroMQ needs this time to
 * remove the peer, after which sending to the peer fails.
 */
const suspectDelayMs = 20;
const suspectPauseMs = 100;

/**
 * Converts a routing ID to a map key. IDs that ZeroMQ generates are a zero byte and a u32. Any other ID is arbitrary
 * bytes chosen by the client, and latin1 decoding keeps those distinct.
 */
function keyOf(id: Buffer): number | string {
  return id.length === 5 && id[0] === 0 ? id.readUInt32BE(1) : id.toString('latin1');
}

let scattered = false;

/**
 * Randomizes ZeroMQ's routing IDs by creating and discarding sockets. The IDs count up from an unseeded `rand()`, so an
 * attacker could claim the next ID and hijack a peer or crash the process. This only makes the attack harder: a port
 * exposed to untrusted peers needs CURVE with allowed keys.
 */
function scatterRoutingIds(settings: ZmqSettings): void {
  if (scattered) return;
  scattered = true;
  for (let left = randomInt(1024); left >= 0; left--)
    new (zeromq().Router)({ context: settings.context, linger: 0 }).close();
}

class ZmqAcceptedLink implements Link {
  readonly label: string;
  readonly encrypted: boolean;
  readonly #owner: ZmqListener;
  readonly #id: Buffer;
  readonly #key: number | string;
  #closed = false;

  constructor(owner: ZmqListener, id: Buffer, key: number | string) {
    this.#owner = owner;
    this.#id = id;
    this.#key = key;
    this.label = `${owner.address}#${id.toString('hex')}`;
    this.encrypted = owner.encrypted;
  }

  send(batch: Uint8Array): void {
    if (this.#closed) this.#owner.dropped();
    else this.#owner.sendTo(this.#id, batch, this.#failed);
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#owner.forget(this.#key, this);
  }

  // Closes the link after a failed send. The failure is reported in a later microtask, so `onDown` never runs inside
  // `send`. Every error, even an unexpected EAGAIN, means that a batch was lost.
  readonly #failed = (error: unknown): void => {
    if (this.#closed) return;
    this.close();
    this.#owner.lost(this, error);
  };
}

/** Listener that uses one ZeroMQ ROUTER socket. */
export class ZmqListener implements Bindable {
  #address: string;
  readonly encrypted: boolean;
  /** The ZeroMQ endpoint to bind, with its host resolved to an IP address. */
  readonly #endpoint: string;
  readonly #events: LinkEvents;
  readonly #settings: ZmqSettings;
  readonly #socket: Router;
  readonly #links = new Map<number | string, ZmqAcceptedLink>();
  #suspectTimer: NodeJS.Timeout | undefined;
  #suspectAgain = false;
  readonly #warnings: RateLimitedWarnings;
  #gone: Promise<unknown> = Promise.resolve();
  #closing: Promise<void> | undefined;
  #release: () => Promise<void> = async () => {};

  constructor(
    address: string,
    endpoint: string,
    events: LinkEvents,
    settings: ZmqSettings,
    more: SocketOptions<Router>,
  ) {
    this.#address = address;
    this.#endpoint = endpoint;
    this.#events = events;
    this.#settings = settings;
    this.#warnings = new RateLimitedWarnings(settings.log);
    this.encrypted = more.curveServer === true;
    scatterRoutingIds(settings);
    this.#socket = new (zeromq().Router)({ ...socketOptions(settings), mandatory: true, handover: true, ...more });
  }

  get address(): string {
    return this.#address;
  }

  get ended(): boolean {
    return this.#closing !== undefined;
  }

  async start(): Promise<number> {
    if (this.ended) throw new TrunklineError('CLOSED', 'the transport is closed');
    if (!this.#settings.polled) {
      this.#gone = monitorLoop(this.#socket, this.#settings, (event) => this.#monitored(event));
    }
    try {
      await this.#socket.bind(this.#endpoint);
    } catch (error) {
      await this.close();
      throw error;
    }
    const bound = (this.#socket.closed ? undefined : this.#socket.lastEndpoint) ?? this.#endpoint;
    return bound.startsWith('tcp:') ? Number(bound.slice(bound.lastIndexOf(':') + 1)) : 0;
  }

  serve(address: string, release: () => Promise<void>): void {
    this.#address = address;
    this.#release = release;
    if (!this.ended) void receiveLoop(this.#socket, this, this.#settings);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    clearTimeout(this.#suspectTimer);
    this.#warnings.close();
    for (const link of [...this.#links.values()]) link.close();
    this.#socket.close();
    await ended(this.#gone, this.#settings);
    await this.#release();
  }

  take(frames: Buffer[]): number {
    const [id, batch] = frames;
    if (frames.length !== 2 || id === undefined || batch === undefined) {
      this.#settings.counters.droppedFrames++;
      this.#warnings.warn('message dropped', { address: this.#address, reason: SEVERAL_FRAMES });
      return frames.reduce((sum, frame) => sum + frame.length, 0);
    }
    const key = keyOf(id);
    let link = this.#links.get(key);
    if (link === undefined) {
      link = new ZmqAcceptedLink(this, id, key);
      this.#links.set(key, link);
    }
    this.#events.onBatch(link, plainBytes(batch));
    return batch.length;
  }

  stepEnd(): void {
    this.#events.onStepEnd?.();
  }

  sendTo(id: Buffer, batch: Uint8Array, failed: (error: unknown) => void): void {
    try {
      // With a send timeout of 0, `send` never waits: it queues the batch or rejects.
      this.#socket.send([id, batch]).then(undefined, failed);
    } catch (error) {
      this.dropped();
      this.#settings.log.warn({ err: error, address: this.#address }, 'sending failed');
    }
  }

  dropped(): void {
    this.#settings.counters.droppedSends++;
  }

  forget(key: number | string, link: ZmqAcceptedLink): void {
    if (this.#links.get(key) === link) this.#links.delete(key);
  }

  lost(link: ZmqAcceptedLink, error: unknown): void {
    if (this.ended) return;
    this.#settings.counters.unreachable++;
    this.#settings.log.debug({ error, link: link.label }, 'peer unreachable');
    this.#events.onDown?.(link, 'unreachable');
  }

  #monitored(event: Event): void {
    if (this.ended) return;
    if (event.type === 'disconnect') this.#suspect();
    else if (event.type.startsWith('handshake:error')) {
      this.#settings.counters.refusedHandshakes++;
      this.#warnings.warn('handshake refused', { address: this.#address, event });
    } else if (event.type === 'accept:error') {
      // Rate-limit this warning, because ZeroMQ retries in a tight loop when it runs out of file descriptors.
      this.#settings.counters.faults++;
      this.#warnings.warn('accepting a connection failed', { address: this.#address, event });
    }
  }

  /**
   * Schedules `onSuspect` after a disconnect event, which does not identify the peer. Bursts are coalesced into one
   * call per interval.
   */
  #suspect(): void {
    if (this.#suspectTimer === undefined) this.#suspectTimer = timer(() => this.#report(), suspectDelayMs);
    else this.#suspectAgain = true;
  }

  #report(): void {
    this.#suspectAgain = false;
    this.#suspectTimer = timer(() => {
      this.#suspectTimer = undefined;
      if (this.#suspectAgain) this.#report();
    }, suspectPauseMs);
    this.#events.onSuspect?.();
  }
}

function timer(action: () => void, delayMs: number): NodeJS.Timeout {
  return setTimeout(action, delayMs).unref();
}
