import type { LinkEvents } from '../ports.js';
import { type Address, formatAddress } from './address.js';
import type { Settings } from './settings.js';
import type { Dialled } from './socket-transport.js';
import { SocketStep, type StepOwner } from './step.js';

/** What dialled links on sockets of Node do alike: after each lost or refused connection the address is dialled again. */
export abstract class SocketLink implements Dialled, StepOwner {
  readonly label: string;
  trouble = '';
  protected readonly step: SocketStep;
  protected closed = false;
  protected refusalNotified = false;
  protected timer: NodeJS.Timeout | undefined = undefined;
  /** Attempts since the link was last up. */
  protected attempts = 0;
  /** Resolves when nothing of the connection is left. */
  protected ended: Promise<void> = Promise.resolve();

  constructor(
    target: Address,
    protected readonly events: LinkEvents,
    protected readonly settings: Settings,
    /** Called once, when nothing of a closed link is left. */
    private readonly over: (link: Dialled) => void,
  ) {
    this.label = formatAddress(target);
    this.step = new SocketStep(this, settings);
    // Later, so that no event comes before the caller has its link.
    queueMicrotask(() => void this.dial());
  }

  protected abstract dial(): Promise<void>;
  abstract send(batch: Uint8Array): void;

  close(): void {
    if (this.closed) return;
    this.closed = true;
    clearTimeout(this.timer);
    this.hangUp();
    void this.ended.then(() => this.over(this));
  }

  /** Ends the connection, or the attempt that is under way. */
  protected abstract hangUp(): void;

  gone(): Promise<void> {
    return this.ended;
  }

  stepEnd(): void {
    this.events.onStepEnd?.();
  }

  protected up(): void {
    this.attempts = 0;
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
