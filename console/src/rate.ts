import { useEffect, useState } from 'preact/hooks';

/** Number of a counter's latest changes over which its rate is measured. */
const CHANGES = 6;
/** A counter has stopped if it misses this many changes, but not before the minimum time in milliseconds. */
const MISSED_CHANGES = 3;
const MIN_IDLE_MS = 3000;

interface Change {
  readonly count: number;
  readonly time: number;
}

/**
 * Returns the increase per second of a counter, or undefined until it has been measured. The measurement runs from
 * change to change, because a fixed period would hold a varying number of rare changes.
 */
export function useRate(count: number): number | undefined {
  const [rate, setRate] = useState<number | undefined>(undefined);
  const [changes] = useState<Change[]>([]);
  useEffect(() => {
    const last = { count, time: performance.now() };
    if (count < (changes.at(-1)?.count ?? 0)) changes.length = 0;
    changes.push(last);
    if (changes.length > CHANGES + 1) changes.shift();
    // The first entry is only where the page began to look, which may be just before a change.
    const measured = changes.slice(1);
    const [first = last] = measured;
    const elapsed = last.time - first.time;
    if (elapsed > 0) setRate(((count - first.count) * 1000) / elapsed);
    const interval = elapsed / Math.max(1, measured.length - 1);
    const idle = setTimeout(() => setRate(0), Math.max(MIN_IDLE_MS, MISSED_CHANGES * interval));
    return () => clearTimeout(idle);
  }, [count]);
  return rate;
}
