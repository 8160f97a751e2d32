import { TrunklineError } from '../errors.js';
import type { Bindable } from './listening.js';
import { RateLimitedWarnings } from './rate-limited-warnings.js';
import type { Settings } from './settings.js';

/**
 * Base class for listeners on Node.js sockets. Closing is safe at any time, even while the listener is still starting.
 */
export abstract class SocketListener<S extends Settings> implements Bindable {
  protected readonly warnings: RateLimitedWarnings;
  private starting: Promise<number> | undefined = undefined;
  private closing: Promise<void> | undefined = undefined;
  private release: () => Promise<void> = async () => {};

  constructor(
    public address: string,
    readonly settings: S,
  ) {
    this.warnings = new RateLimitedWarnings(settings.log);
  }

  async start(): Promise<number> {
    this.starting = this.begin();
    try {
      return await this.starting;
    } catch (error) {
      await this.close();
      throw error;
    }
  }

  /** Binds and resolves with the port (0 for an ipc path). */
  protected abstract begin(): Promise<number>;

  /**
   * Call this method just before binding.
   * @throws TrunklineError CLOSED if the listener was closed while starting.
   */
  protected assertOpen(): void {
    if (this.closing !== undefined) throw new TrunklineError('CLOSED', 'the transport is closed');
  }

  serve(address: string, release: () => Promise<void>): void {
    this.address = address;
    this.release = release;
  }

  close(): Promise<void> {
    this.closing ??= this.shut();
    return this.closing;
  }

  private async shut(): Promise<void> {
    // Wait for a pending start, because a server can be closed only once it is listening.
    await this.starting?.catch(() => {});
    this.warnings.close();
    await this.end();
    await this.release();
  }

  /** Closes the server and its connections. */
  protected abstract end(): Promise<void>;

  protected acceptFailed(error: unknown): void {
    this.settings.counters.faults++;
    this.warnings.warn('accepting a connection failed', { address: this.address, error });
  }
}
