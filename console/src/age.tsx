import { durationText } from '@trunkline/dispatcher/internal/words';
import { useEffect, useState } from 'preact/hooks';

const watchers = new Set<() => void>();
setInterval(() => {
  for (const watcher of watchers) watcher();
}, 1000);

/** Shows the time elapsed since a timestamp. Updates itself without re-rendering its parent. */
export function Age({ since }: { readonly since: number }) {
  const text = durationText(Date.now() - since);
  const [, drawAt] = useState(0);
  useEffect(() => {
    const watcher = () => {
      if (durationText(Date.now() - since) !== text) drawAt(Date.now());
    };
    watchers.add(watcher);
    return () => void watchers.delete(watcher);
  }, [since, text]);
  return <>{text}</>;
}
