import type { Provider } from './provider.js';

export interface OfferedRange {
  readonly from: number;
  readonly to: number;
}

/** Maximum number of individual codes that one provider may offer. */
export const MAX_OFFERED_CODES = 100_000;
export const MAX_OFFERED_RANGES = 1000;

interface ProviderOffers {
  readonly codes: Set<number>;
  /** Offered ranges, keyed by the string `from-to`. */
  readonly ranges: Map<string, OfferedRange>;
  /** The codes and ranges whose handlers answer calls, with the same keys. */
  readonly calls: Set<string>;
}

/** Index of the service codes that each dynamic provider has offered, in the order of the offers. */
export class Offers {
  private readonly providers = new Map<Provider, ProviderOffers>();
  private readonly codes = new Map<number, Set<Provider>>();
  /** Providers that have offered at least one code range. */
  private readonly wide = new Set<Provider>();
  /** The codes for which only the offers of providers that run sources count, in ascending order. */
  private reserved: ReadonlySet<number> = new Set();

  /** Called whenever the offers change. */
  onChange: () => void = () => {};
  /**
   * Service code of the last provider lookup, whose result is cached because a burst of requests usually has one code.
   * 0 invalidates the cache.
   */
  private lastCode = 0;
  private lastFound: readonly Provider[] = [];

  /** Adds a provider's offers. Returns false and adds nothing if the provider would exceed the offer limits. */
  add(
    provider: Provider,
    codes: readonly number[],
    ranges: readonly OfferedRange[],
    calls: readonly OfferedRange[] = [],
  ): boolean {
    const offered = this.providers.get(provider) ?? { codes: new Set(), ranges: new Map(), calls: new Set() };
    const more = new Set(codes.filter((code) => !offered.codes.has(code)));
    const wider = new Map(ranges.map((range) => [nameOf(range), range]));
    for (const name of offered.ranges.keys()) wider.delete(name);
    if (offered.codes.size + more.size > MAX_OFFERED_CODES) return false;
    if (offered.ranges.size + wider.size > MAX_OFFERED_RANGES) return false;
    this.changed();
    this.providers.set(provider, offered);
    for (const code of more) {
      offered.codes.add(code);
      const list = this.codes.get(code);
      if (list === undefined) this.codes.set(code, new Set([provider]));
      else list.add(provider);
    }
    for (const [name, range] of wider) offered.ranges.set(name, range);
    if (offered.ranges.size > 0) this.wide.add(provider);
    if (offered.calls.size > 0)
      for (const range of [...ranges, ...codes.map(rangeOf)]) offered.calls.delete(nameOf(range));
    for (const call of calls) {
      const name = nameOf(call);
      if (offered.ranges.has(name) || (call.from === call.to && offered.codes.has(call.from))) offered.calls.add(name);
    }
    return true;
  }

  remove(provider: Provider, codes: readonly number[], ranges: readonly OfferedRange[]): void {
    const offered = this.providers.get(provider);
    if (offered === undefined) return;
    this.changed();
    for (const code of codes) if (offered.codes.delete(code)) this.removeCode(provider, code);
    for (const range of ranges) offered.ranges.delete(nameOf(range));
    if (offered.calls.size > 0)
      for (const range of [...ranges, ...codes.map(rangeOf)]) offered.calls.delete(nameOf(range));
    if (offered.ranges.size === 0) this.wide.delete(provider);
  }

  /** Removes all offers of a disconnected provider. */
  forget(provider: Provider): void {
    const offered = this.providers.get(provider);
    if (offered === undefined) return;
    this.changed();
    this.providers.delete(provider);
    this.wide.delete(provider);
    for (const code of offered.codes) this.removeCode(provider, code);
  }

  /** Sets the codes whose offers do not count, because another runner of their source is active. */
  setStandby(provider: Provider, codes: ReadonlySet<number>): void {
    provider.standbyCodes = codes;
    this.changed();
  }

  /** Reserves codes for the providers that run sources, and returns the codes that were reserved before. */
  reserve(codes: readonly number[]): ReadonlySet<number> {
    const before = this.reserved;
    this.reserved = new Set(codes.toSorted((a, b) => a - b));
    this.changed();
    return before;
  }

  /** Whether a code is reserved for other providers than this one. */
  excludes(provider: Provider, code: number): boolean {
    return this.reserved.has(code) && !provider.runsSources;
  }

  private counts(provider: Provider, code: number): boolean {
    return !provider.standbyCodes?.has(code) && !this.excludes(provider, code);
  }

  /** Must also be called when a provider turns out to run sources. */
  changed(): void {
    this.lastCode = 0;
    this.lastFound = [];
    this.onChange();
  }

  private removeCode(provider: Provider, code: number): void {
    const list = this.codes.get(code);
    if (list?.delete(provider) && list.size === 0) this.codes.delete(code);
  }

  /** Returns the providers of a code. Providers that offered the exact code come before those that offered a range. */
  of(code: number): readonly Provider[] {
    if (code !== this.lastCode) {
      this.lastFound = this.find(code);
      this.lastCode = code;
    }
    return this.lastFound;
  }

  private find(code: number): readonly Provider[] {
    const exact = this.codes.get(code);
    const found = exact === undefined ? [] : [...exact];
    for (const provider of this.wide) if (!exact?.has(provider) && this.spans(provider, code)) found.push(provider);
    return found.filter((provider) => this.counts(provider, code));
  }

  /** Yields the offered codes and ranges of all providers, or of the selected ones. */
  *all(selects: (provider: Provider) => boolean = () => true): Generator<OfferedRange> {
    for (const [code, providers] of this.codes) {
      for (const provider of providers) {
        if (!this.counts(provider, code) || !selects(provider)) continue;
        yield { from: code, to: code };
        break;
      }
    }
    for (const provider of this.wide) {
      if (!selects(provider)) continue;
      for (const range of this.providers.get(provider)!.ranges.values()) yield* this.openTo(provider, range);
    }
  }

  *byProvider(): Generator<[Provider, OfferedRange[]]> {
    for (const [provider, { codes, ranges }] of this.providers)
      yield [provider, [...[...codes].map(rangeOf), ...ranges.values()]];
  }

  /** Yields the parts of a range that are not reserved for other providers. */
  private *openTo(provider: Provider, { from, to }: OfferedRange): Generator<OfferedRange> {
    let next = from;
    for (const code of provider.runsSources ? [] : this.reserved) {
      if (code < next || code > to) continue;
      if (code > next) yield { from: next, to: code - 1 };
      next = code + 1;
    }
    if (next <= to) yield { from: next, to };
  }

  /** Returns the providers that have made offers. */
  offering(): Iterable<Provider> {
    return this.providers.keys();
  }

  /** Returns the codes and ranges offered by one provider. */
  by(provider: Provider): { readonly codes: Iterable<number>; readonly ranges: Iterable<OfferedRange> } {
    const offered = this.providers.get(provider);
    return { codes: offered?.codes ?? [], ranges: offered?.ranges.values() ?? [] };
  }

  has(provider: Provider, code: number): boolean {
    return this.hasOffered(provider, code) && this.counts(provider, code);
  }

  /** Like `has`, but also true for a runner on standby. */
  hasOffered(provider: Provider, code: number): boolean {
    return this.codes.get(code)?.has(provider) === true || this.spans(provider, code);
  }

  /** Whether the narrowest of a provider's entries that contain a code answers calls. */
  isCall(provider: Provider, code: number): boolean {
    const offered = this.providers.get(provider);
    if (offered === undefined || offered.calls.size === 0) return false;
    if (offered.codes.has(code)) return offered.calls.has(nameOf(rangeOf(code)));
    const [narrowest] = [...offered.ranges.values()]
      .filter(({ from, to }) => code >= from && code <= to)
      .sort((a, b) => a.to - a.from - (b.to - b.from));
    return narrowest !== undefined && offered.calls.has(nameOf(narrowest));
  }

  private spans(provider: Provider, code: number): boolean {
    if (!this.wide.has(provider)) return false;
    for (const { from, to } of this.providers.get(provider)!.ranges.values()) {
      if (code >= from && code <= to) return true;
    }
    return false;
  }
}

const rangeOf = (code: number): OfferedRange => ({ from: code, to: code });

function nameOf({ from, to }: OfferedRange): string {
  return `${from}-${to}`;
}
