/** Runs code from a user-supplied module, and passes an exception or a promise rejection to `onError`. */
export function guarded<T>(run: () => T, fallback: T, onError: (error: unknown) => void): T {
  try {
    const result = run();
    if (result instanceof Promise) result.catch(onError);
    return result;
  } catch (error) {
    onError(error);
    return fallback;
  }
}
