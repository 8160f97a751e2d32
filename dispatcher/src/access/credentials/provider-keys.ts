import type { KeyProviderDefinition, KeyWatcher } from '../access.js';
import { isSameKey, type PublicKey } from './public-keys.js';

/**
 * Timeout for discovery and the download together, in milliseconds. It is below the handshake timeouts of clients.
 * @limit Time to fetch signing keys | {ms} | The cached keys stay in use.
 */
const FETCH_TIMEOUT = 5000;

/**
 * Caches the signing keys of an identity provider and refreshes them in the background. After a failed refresh, the
 * cached keys stay in use, so that clients can still log in while the provider is down.
 */
export class ProviderKeys {
  /** Undefined until the first download has succeeded. */
  keys: readonly PublicKey[] | undefined = undefined;
  /** Why the latest download failed, or an empty string if it succeeded. */
  problem = '';
  private download: { readonly done: Promise<void>; readonly abort: AbortController } | undefined = undefined;
  private timer: NodeJS.Timeout | undefined = undefined;
  private cooldownEnd = 0;
  private closed = false;

  constructor(
    public definition: KeyProviderDefinition,
    private readonly watcher: KeyWatcher,
  ) {}

  /** Downloads the keys, or joins the download in progress. Never rejects. */
  refresh(): Promise<void> {
    if (this.download === undefined) {
      const abort = new AbortController();
      this.download = { abort, done: this.run(abort) };
    }
    return this.download.done;
  }

  /**
   * Refreshes the keys for a token that no cached key verifies. The cooldown keeps forged tokens from flooding the provider.
   * @returns False if there was no download.
   */
  async refreshForUnknownKey(): Promise<boolean> {
    if (this.download === undefined) {
      if (this.closed || performance.now() < this.cooldownEnd) return false;
      this.cooldownEnd = performance.now() + this.definition.cooldown;
    }
    await this.refresh();
    return true;
  }

  close(): void {
    this.closed = true;
    clearTimeout(this.timer);
    this.download?.abort.abort();
  }

  private async run(abort: AbortController): Promise<void> {
    clearTimeout(this.timer);
    const timeout = setTimeout(() => abort.abort(new Error(`no response within ${FETCH_TIMEOUT} ms`)), FETCH_TIMEOUT);
    const result = await import('./fetch-keys.js')
      .then(({ fetchKeys }) => fetchKeys(this.definition, abort.signal))
      .catch((error: Error) => error.message);
    clearTimeout(timeout);
    this.download = undefined;
    if (this.closed) return;
    if (typeof result === 'string') this.failed(result);
    else this.replace(result);
    const { refresh, cooldown } = this.definition;
    const delay = this.problem === '' ? refresh : Math.min(refresh, cooldown);
    this.timer = setTimeout(() => void this.refresh(), delay).unref();
  }

  private failed(problem: string): void {
    const level = problem === this.problem ? 'debug' : 'warn';
    this.problem = problem;
    const effect = this.keys === undefined ? 'JWTs are rejected until it succeeds' : 'the cached keys stay in use';
    this.watcher.log[level](
      { failure: 'keys', problem },
      `fetching the identity provider's signing keys failed: ${effect}`,
    );
  }

  private replace(keys: readonly PublicKey[]): void {
    const before = this.keys;
    const isWithdrawn = before?.some((old) => !keys.some((key) => isSameKey(old, key))) ?? false;
    if (isWithdrawn || keys.length !== before?.length || this.problem !== '') {
      this.watcher.log.info({ keys: keys.map(({ id }) => id ?? '') }, "fetched the identity provider's signing keys");
    }
    this.keys = keys;
    this.problem = '';
    if (isWithdrawn) this.watcher.keysWithdrawn();
  }
}
