/** Settles like `work`, or rejects after `ms` with the text that `progress` returns at that time. */
export function withDeadline(work, ms, progress) {
  let timer;
  const late = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new Error(`not finished after ${ms / 1000} s: ${progress()}`)), ms);
  });
  return Promise.race([work, late]).finally(() => clearTimeout(timer));
}
