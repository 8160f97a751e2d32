import { useEffect, useState } from 'react';
import type { UseTableResult } from 'trunkline/react';

const PATIENCE_MS = 3000;

/** Tells the user when a table is not current. The tooltip has the technical reason. */
export function Status({ of: { status, reason, refetch } }: { of: UseTableResult }) {
  // A hook that has no data yet stays `loading` throughout an outage.
  const [isOverdue, setOverdue] = useState(false);
  useEffect(() => {
    setOverdue(false);
    if (status !== 'loading') return;
    const timer = setTimeout(setOverdue, PATIENCE_MS, true);
    return () => clearTimeout(timer);
  }, [status]);

  if (status === 'live') return null;
  if (status === 'loading' && !isOverdue) return <p className="hint">Loading…</p>;
  return (
    <p role="status" title={reason}>
      {status === 'ended' ? 'This list is not available. ' : 'Offline. Reconnecting…'}
      {status === 'ended' && (
        <button type="button" onClick={refetch}>
          Try again
        </button>
      )}
    </p>
  );
}
