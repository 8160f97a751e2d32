import type { Claim } from '../../sources/election.js';

/**
 * Notices when the active runner of a source has other credentials than the last one. A dispatcher's own file does not
 * show that if the source runs in `trunkline sources` or on another node.
 */
export class Accounts {
  /** The fingerprint of the credentials by code. */
  private readonly credentials = new Map<number, number>();

  constructor(private readonly onChange: (code: number) => void) {}

  /** @param claims Those of all nodes. */
  observe(claims: readonly Claim[]): void {
    for (const { held, codes, credentials } of claims) {
      if (!held || credentials === undefined) continue;
      for (const code of codes) {
        const before: number = this.credentials.get(code) ?? credentials;
        this.credentials.set(code, credentials);
        if (before !== credentials) this.onChange(code);
      }
    }
  }
}
