import type { Dictionary } from './dictionary.js';
import type { JsonDocument } from './document.js';
import type { ProviderInput } from './input.js';
import type { Path } from './problems.js';

const dictionary = (value: unknown): Dictionary =>
  typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Dictionary) : {};

/** Whether an entry of `providers` is another dispatcher. */
export const isRelay = (entry: ProviderInput): boolean => typeof entry !== 'string' && entry.kind === 'dispatcher';

/** Validates the tokens for upstream dispatchers. Each address has one connection, and therefore only one token. */
export class RelayTokenCheck {
  readonly #seen = new Map<string, { readonly token: string; readonly at: Path }>();

  constructor(private readonly document: JsonDocument) {}

  check(value: unknown, at: Path): void {
    const { address, kind, token } = dictionary(value);
    if (typeof token !== 'string') return;
    const path = [...at, 'token'];
    if (kind === undefined) {
      this.document.report(
        path,
        'requires "kind": "dispatcher"; ordinary providers are sent the top-level "token"',
        'key',
      );
    }
    if (typeof address !== 'string') return;
    const other = this.#seen.get(address);
    if (other === undefined) this.#seen.set(address, { token, at: path });
    else if (other.token !== token) {
      this.document.report(path, `this address has a different token at ${this.document.placeOf(other.at)}`);
    }
  }
}

/**
 * Collects the tokens used to log in to upstream dispatchers, keyed by address. A token set in one entry applies to
 * every entry with the same address.
 */
export function relayTokensOf(
  lists: Iterable<'dynamic' | readonly ProviderInput[] | undefined>,
): Record<string, string> {
  const tokens: Record<string, string> = {};
  for (const list of lists) {
    if (list === undefined || list === 'dynamic') continue;
    for (const entry of list) {
      if (typeof entry !== 'string' && entry.token !== undefined) tokens[entry.address] = entry.token;
    }
  }
  return tokens;
}
