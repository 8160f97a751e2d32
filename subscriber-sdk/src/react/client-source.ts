import { TrunklineError } from '@trunkline/proto';
import type { LiveClient } from '../live-client.js';
import { Lease } from './lease.js';
import type { Login } from './login.js';

/** The client of one provider component, which is open while the component or one of its hooks is mounted. */
export class ClientSource {
  private opened: LiveClient | TrunklineError | undefined = undefined;
  private readonly lease: Lease;

  /** @param replace Makes the provider component use a new source. Undefined if the application owns the client. */
  constructor(
    readonly login: Login,
    open: () => LiveClient,
    private readonly replace: (() => void) | undefined,
  ) {
    this.lease = new Lease(() => {
      try {
        const client = open();
        this.opened = client;
        return () => void (replace !== undefined && client.close());
      } catch (error) {
        if (!(error instanceof TrunklineError)) throw error;
        this.opened = error;
        return () => {};
      }
    });
  }

  /** Returns the client, or the error that prevented creating it, and the function that releases it. */
  take(): [LiveClient | TrunklineError, () => void] {
    const release = this.lease.take();
    return [this.opened!, release];
  }

  /**
   * Connects again if the client has failed for good, or if a newer token may overcome a hook's error. Returns a promise
   * if that depends on the token function.
   */
  recover(error: TrunklineError | undefined): Promise<void> | undefined {
    const { opened } = this;
    if (opened instanceof TrunklineError || opened?.state === 'closed') this.replace?.();
    else if (error?.code === 'FORBIDDEN') return this.login.forbidden();
    return undefined;
  }
}
