/**
 * A promise that can also be called as a function. It lets `consumer.accepted` work both as a property (`await
 * consumer.accepted`) and as a method like that of a subscription (`await consumer.accepted(signal)`).
 */
export type CallablePromise = Promise<void> & ((signal?: AbortSignal) => Promise<void>);

export function callablePromise(
  promise: Promise<void>,
  call: (signal?: AbortSignal) => Promise<void>,
): CallablePromise {
  return new Proxy(call, {
    get(_call, name) {
      if (!(name in promise)) return Reflect.get(call, name);
      const value: unknown = Reflect.get(promise, name);
      return typeof value === 'function' ? value.bind(promise) : value;
    },
    getPrototypeOf: () => Promise.prototype,
  }) as CallablePromise;
}
