import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises';
import type { Dealer, Event, Router } from 'zeromq';
import { LONGEST_TURN } from '../../sessions/turns.js';
import { acceptSlices } from '../accept-slices.js';
import { guarded, receiverFailed } from '../guarded.js';
import type { ZmqSettings } from './settings.js';

export interface Receiver {
  /** Handles the frames of one message and returns their total size in bytes. */
  take(frames: Buffer[]): number;
  /** Called after a group of received batches has been processed, so that output can be flushed. */
  stepEnd(): void;
  /** Called before each poll of a polled socket. */
  tick?(): void;
  /** Set by the receive loop while it is waiting for the next message. */
  waiting?: boolean;
  /** True once the receive loop should stop. */
  readonly ended: boolean;
}

/** Maximum polling interval of an idle socket, in milliseconds. */
const maxPollIntervalMs = 8;

/**
 * Reads a socket in steps of limited size until it is closed. Exceptions from the receiver do not end the loop.
 *
 * Never read `readable` or `writable` while a `receive` is pending: that consumes the wake-up notification, and
 * `receive` hangs although messages are available. Sending is safe, because it wakes a pending `receive` itself.
 */
export async function receiveLoop(socket: Router | Dealer, receiver: Receiver, settings: ZmqSettings): Promise<void> {
  const step = new Step(receiver, settings);
  let idleMs = 1;
  while (!receiver.ended) {
    if (settings.polled) {
      step.tick();
      if (receiver.ended) return;
      if (!socket.readable) {
        await pause(idleMs);
        idleMs = Math.min(idleMs * 2, maxPollIntervalMs);
        continue;
      }
      idleMs = 1;
    }
    let failed = false;
    try {
      // Await only one promise per batch, because every further await adds latency to each message.
      do {
        receiver.waiting = true;
        const frames = await socket.receive();
        receiver.waiting = false;
        if (receiver.ended) break;
        step.take(frames);
      } while (!step.full && !receiver.ended && socket.readable);
    } catch (error) {
      failed = !receiver.ended && !socket.closed;
      if (failed) receiverFailed(settings, error, 'receiving failed');
    }
    // Yield to the event loop after an error, or when the limit on batches, bytes or time is reached.
    const full = step.full || failed;
    // Flush pending output even if the receiver was closed while it handled these batches.
    step.end();
    if (full && !receiver.ended) await new Promise<void>((resolve) => acceptSlices.defer(resolve));
  }
}

/** Counts the batches and bytes received between two flushes, and catches exceptions from the receiver. */
class Step {
  private batches = 0;
  private bytes = 0;
  private begun = 0;

  constructor(
    private readonly receiver: Receiver,
    private readonly settings: ZmqSettings,
  ) {}

  get full(): boolean {
    const { stepBatches, stepBytes } = this.settings;
    if (this.batches >= stepBatches || this.bytes >= stepBytes || acceptSlices.isActive) return true;
    return this.batches > 0 && performance.now() - this.begun > LONGEST_TURN;
  }

  take(frames: Buffer[]): void {
    if (this.batches === 0) this.begun = performance.now();
    this.batches++;
    try {
      this.bytes += this.receiver.take(frames);
    } catch (error) {
      receiverFailed(this.settings, error);
    }
  }

  end(): void {
    if (this.batches === 0) return;
    const { bytes } = this;
    this.batches = 0;
    this.bytes = 0;
    try {
      this.receiver.stepEnd();
    } catch (error) {
      receiverFailed(this.settings, error);
    }
    this.settings.received(bytes);
  }

  tick(): void {
    guarded(this.settings, () => this.receiver.tick?.());
  }
}

/**
 * Returns a plain Uint8Array view of a Buffer. The core relies on `slice` making a copy, which `Buffer.slice` does not.
 */
export function plainBytes(frame: Buffer): Uint8Array {
  return new Uint8Array(frame.buffer, frame.byteOffset, frame.length);
}

/**
 * Passes a socket's monitor events to `on`, and resolves when the socket has closed. The monitor must be read to the
 * end, because an unread monitor blocks the I/O thread of all sockets.
 */
export async function monitorLoop(socket: Router | Dealer, settings: ZmqSettings, on: (event: Event) => void) {
  const observer = socket.events;
  for (let count = 1; !observer.closed; count++) {
    let event: Event;
    try {
      event = await observer.receive();
    } catch {
      return;
    }
    if (event.type === 'end') return;
    guarded(settings, () => on(event));
    if (count % 64 === 0) await nextTurn();
  }
}

/** Time that a socket may take to close beyond its linger time, in milliseconds. */
const closeGraceMs = 800;

/** Waits for sockets to finish closing, with a timeout so that shutdown never hangs. */
export async function ended(gone: Promise<unknown>, settings: ZmqSettings): Promise<void> {
  let limit: NodeJS.Timeout | undefined;
  const late = new Promise<void>((resolve) => {
    limit = setTimeout(resolve, settings.lingerMs + closeGraceMs);
  });
  await Promise.race([gone, late]);
  clearTimeout(limit);
}
