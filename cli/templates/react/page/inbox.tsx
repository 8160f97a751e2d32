import { useState } from 'react';
import type { BodyOf } from 'trunkline/contract';
import { useEvents } from 'trunkline/contract/react';
import contract from '../contract.ts';

type Notice = BodyOf<typeof contract.inbox>;

/** Shows the last three notifications until they are dismissed. A repeated job repeats its ID, which counts once. */
export function Inbox() {
  const [notices, setNotices] = useState<Notice[]>([]);
  const dismiss = (id: number) => setNotices((old) => old.filter((notice) => notice.id !== id));
  const add = (notice: Notice) => setNotices((old) => [...old.filter(({ id }) => id !== notice.id), notice].slice(-3));
  useEvents(contract.inbox, undefined, add, { start: 'live' });
  return (
    <aside aria-label="Notifications" aria-live="polite">
      {notices.map(({ id, text }) => (
        <p key={id}>
          {text}
          <button type="button" aria-label="Dismiss" onClick={() => dismiss(id)}>
            ×
          </button>
        </p>
      ))}
    </aside>
  );
}
