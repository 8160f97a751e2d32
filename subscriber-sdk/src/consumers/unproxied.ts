/** Key of an object's reference to itself. */
export const SELF = Symbol();

/**
 * Returns the object behind a proxy, such as Vue's `ref`, for code that compares or changes the object itself.
 * Reading the property directly would return a proxy again.
 */
export const unproxied = <T extends { readonly [SELF]: unknown }>(value: T): T =>
  Object.getOwnPropertyDescriptor(value, SELF)?.value ?? value[SELF];
