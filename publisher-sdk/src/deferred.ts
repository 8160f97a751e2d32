import type { TrunklineError } from '@trunkline/proto';

export interface Deferred {
  readonly promise: Promise<void>;
  resolve(): void;
  reject(error: TrunklineError): void;
}

export function deferred(): Deferred {
  let resolve: () => void = () => {};
  let reject: (error: TrunklineError) => void = () => {};
  const promise = new Promise<void>((yes, no) => {
    resolve = yes;
    reject = no;
  });
  // Prevent an unhandled rejection if the caller no longer awaits the promise.
  promise.catch(() => {});
  return { promise, resolve, reject };
}
