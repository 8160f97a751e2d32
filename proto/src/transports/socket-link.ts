import type { LinkEvents } from '../ports.js';
import { type Address, formatAddress } from './address.js';
import type { HandshakeTimeout } from './reconnect.js';
import type { Settings } from './settings.js';
import type { Dialled } from './socket-transport.js';
import { SocketStep, type StepOwner } from './step.js';

/** Base class for outgoing links on Node.js sockets, which reconnect after a lost or refused connection. */
export abstract class SocketLink implements Dialled, StepOwner {
  readonly label: string;
  trouble = '';
  protected readonly step: SocketStep;
  protected abstract readonly handshake: HandshakeTimeout;
  protected closed = false;
  protected refusalNotified = false;
  protected timer: NodeJS.Timeout | undefined = undefined;
  /** Number of connection attempts since the link was last up. */
  protected attempts = 0;
  /** Resolves when the connection has fully closed. */
  protected ended: Promise<void> = Promise.resolve();

  constructor(
    target: Address,
    protected readonly events: LinkEvents,
    protected readonly settings: Settings,
    /** Called once when the link has fully closed. */
    private readonly over: (link: Dialled) => void,
  ) {
    this.label = formatAddress(target);
    this.step = new SocketStep(this, settings);
    // Connect in a microtask, so that no event fires before the caller has the link.
    queueMicrotask(() => void this.dial());
  }

  protected abstract dial(): Promise<void>;
  abstract send(batch: Uint8Array): void;

  extendHandshake(ms: number): void {
    this.handshake.extend(ms);
  }

  close(): void {
    if (this.closed) return;
    this.closed = true;
    clearTimeout(this.timer);
    this.disconnect();
    void this.ended.then(() => this.over(this));
  }

  /** Closes the connection or cancels the pending attempt. */
  protected abstract disconnect(): void;

  gone(): Promise<void> {
    return this.ended;
  }

  stepEnd(): void {
    this.events.onStepEnd?.();
  }

  protected up(): void {
    this.attempts = 0;
    this.handshake.reset();
    this.trouble = '';
    this.refusalNotified = false;
    this.settings.log.info({ link: this.label }, 'link up');
    this.events.onUp?.(this);
  }

  protected down(reason: string, fault: string | undefined): void {
    this.settings.log.warn({ link: this.label, reason, fault }, 'link down');
    this.events.onDown?.(this, reason);
  }
}
