/**
 * Callback for internal errors (bugs), such as an invalid state transition or an unexpected exception.
 * @internal
 */
export type FaultListener = (error: unknown) => void;

/**
 * Passes an internal error to the listener, so that a long-running process can count it and recover. Without a
 * listener, as in tests and the simulator, the error is thrown.
 * @internal
 */
export function reportFault(listener: FaultListener | undefined, error: unknown): void {
  if (listener === undefined) throw error;
  listener(error);
}
