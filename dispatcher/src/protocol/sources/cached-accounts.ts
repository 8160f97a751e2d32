import type { Core } from '../../core/core.js';
import type { Claim } from '../../sources/election.js';
import { outdate } from '../../streams/answers/detaching.js';
import type { Registry } from '../../streams/registry.js';

/**
 * Drops cached answers when the active runner of their source has other credentials than the last one. A dispatcher's own
 * file does not show that if the source runs in `trunkline sources` or on another node.
 */
export class CachedAccounts {
  /** The fingerprint of the credentials by code, for the services with a cache. */
  private readonly credentials = new Map<number, number>();

  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
  ) {}

  /** @param claims Those of all nodes. */
  observe(claims: readonly Claim[]): void {
    const { core, registry } = this;
    for (const { held, codes, credentials } of claims) {
      if (!held || credentials === undefined) continue;
      for (const code of codes) {
        const answers = registry.service(code)?.answers;
        if (answers === undefined) continue;
        const before: number = this.credentials.get(code) ?? credentials;
        this.credentials.set(code, credentials);
        if (before === credentials) continue;
        core.bulkTasks.each(registry.streamsOf(code), outdate);
        // A stream can complete between two time slices.
        core.bulkTasks.after(() => answers.invalidate(code));
      }
    }
  }
}
