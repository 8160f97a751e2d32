/**
 * Keeps Vue from wrapping the instances of a class in proxies, which cannot read private names and have another
 * identity. Vue wraps no object that has a tag of its own.
 * @internal
 */
export function keepUnproxied({ prototype }: { readonly prototype: object }, tag: string): void {
  Object.defineProperty(prototype, Symbol.toStringTag, { value: tag, configurable: true, writable: true });
}
