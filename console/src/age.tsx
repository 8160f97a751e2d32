import { durationText } from '@trunkline/dispatcher/words';
import { useEffect, useState } from 'preact/hooks';

const watchers = new Set<() => void>();
setInterval(() => {
  for (const watcher of watchers) watcher();
}, 1000);

/** For how long something has been so. It grows by itself, and nothing around it is looked at again. */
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
