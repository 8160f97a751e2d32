import { TrunklineError } from '../../errors.js';
import type { Link, LinkEvents, Listener, Transport } from '../../ports.js';
import { formatAddress, parseAddress } from '../address.js';
import { reconnectPause } from '../reconnect.js';
import { SUBPROTOCOL } from './subprotocol.js';

/** Pauses before a lost connection is dialled again, ms. */
const pauses = { reconnectMs: 100, reconnectMaxMs: 5000 };

/** What is used of the browser's WebSocket. */
interface PageSocket {
  binaryType: string;
  readonly readyState: number;
  onopen: (() => void) | null;
  onmessage: ((event: { readonly data: unknown }) => void) | null;
  onclose: ((event: { readonly code: number }) => void) | null;
  send(data: Uint8Array): void;
  close(): void;
}
const browser = globalThis as unknown as { readonly WebSocket: new (url: string, protocol: string) => PageSocket };

const OPEN = 1;

/** One dialled address; after each lost connection it is dialled again. */
class PageLink implements Link {
  trouble = '';
  /** When anything last came, ms of the date: other clocks may stand still while the machine sleeps. */
  receivedAt = 0;
  private socket: PageSocket | undefined = undefined;
  private up = false;
  private closed = false;
  /** Attempts since the link was last up. */
  private attempts = 0;
  private timer: ReturnType<typeof setTimeout> | undefined = undefined;

  constructor(
    readonly label: string,
    private readonly events: LinkEvents,
    private readonly wake: () => void,
    private readonly over: (link: PageLink) => void,
  ) {
    // Later, so that no event comes before the caller has its link.
    queueMicrotask(() => this.dial());
  }

  send(batch: Uint8Array): void {
    if (this.socket?.readyState === OPEN) this.socket.send(batch);
  }

  close(): void {
    this.closed = true;
    clearTimeout(this.timer);
    this.drop();
    this.over(this);
  }

  /** Dials at once if it would only later. */
  hurry(): void {
    if (this.timer === undefined || this.closed) return;
    clearTimeout(this.timer);
    this.dial();
  }

  /** Gives up a connection of which nothing comes, and dials anew. */
  renew(): void {
    if (!this.up) return;
    this.drop();
    this.down('nothing comes of it');
    this.dial();
  }

  private drop(): void {
    const { socket } = this;
    this.socket = undefined;
    if (socket === undefined) return;
    socket.onopen = null;
    socket.onmessage = null;
    socket.onclose = null;
    socket.close();
  }

  private dial(): void {
    this.timer = undefined;
    if (this.closed || this.socket !== undefined) return;
    try {
      const socket = new browser.WebSocket(this.label, SUBPROTOCOL);
      this.socket = socket;
      socket.binaryType = 'arraybuffer';
      socket.onopen = () => this.opened();
      socket.onmessage = ({ data }) => this.receive(data);
      socket.onclose = ({ code }) => this.ended(code);
    } catch (error) {
      // the policy of the page may forbid it
      this.trouble = (error as Error).message;
      this.again();
    }
  }

  private opened(): void {
    this.attempts = 0;
    this.trouble = '';
    this.up = true;
    this.receivedAt = Date.now();
    this.wake();
    this.events.onUp?.(this);
    this.events.onStepEnd?.();
  }

  private receive(data: unknown): void {
    this.receivedAt = Date.now();
    this.wake();
    if (!(data instanceof ArrayBuffer)) return;
    this.events.onBatch(this, new Uint8Array(data));
    this.events.onStepEnd?.();
  }

  private ended(code: number): void {
    this.socket = undefined;
    this.wake();
    this.trouble = code === 1006 ? 'no connection' : `closed with code ${code}`;
    this.again();
    if (this.up) this.down('connection lost');
  }

  private down(reason: string): void {
    this.up = false;
    this.events.onDown?.(this, reason);
    this.events.onStepEnd?.();
  }

  /** At once the first time: in a hidden page a pause of 100 ms may take a minute. */
  private again(): void {
    if (this.closed) return;
    const pause = this.attempts === 0 ? 0 : reconnectPause(this.attempts, pauses);
    this.attempts++;
    if (pause === 0) queueMicrotask(() => this.dial());
    else this.timer = setTimeout(() => this.dial(), pause);
  }
}

/** Dials by the WebSocket of a browser. */
export class PageTransport implements Transport {
  private readonly links = new Set<PageLink>();

  /** @param wake called with everything that comes: a hidden page's own timers may stand still for a minute */
  constructor(private readonly wake: () => void) {}

  listen(): Promise<Listener> {
    return Promise.reject(new Error('a page cannot listen'));
  }

  dial(address: string, events: LinkEvents): Link {
    const target = parseAddress(address);
    if (target.scheme !== 'ws' && target.scheme !== 'wss') {
      throw new TrunklineError('ADDRESS_INVALID', `a page dials ws:// and wss://, not "${address}"`);
    }
    const link = new PageLink(formatAddress(target), events, this.wake, (closed) => this.links.delete(closed));
    this.links.add(link);
    return link;
  }

  /** Dials at once what would be dialled later. */
  hurry(): void {
    for (const link of this.links) link.hurry();
  }

  /** When anything last came over any link, ms of the date. */
  get receivedAt(): number {
    return Math.max(0, ...[...this.links].map((link) => link.receivedAt));
  }

  /** Gives up connections of which nothing comes. */
  renew(): void {
    for (const link of this.links) link.renew();
  }

  async close(): Promise<void> {
    for (const link of this.links) link.close();
  }
}
