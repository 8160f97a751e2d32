/** Returns the delay before retry number `retry`, counted from 0. It doubles from `first` up to `longest`. */
export const exponentialDelay = (first: number, longest: number, retry: number): number =>
  Math.min(longest, first * 2 ** retry);
