import { bytesText, counted, durationText } from '@trunkline/dispatcher/words';
import { useEffect, useState } from 'preact/hooks';
import { Action } from '../action.js';
import { act } from '../dispatcher.js';
import { Json } from '../parts.js';
import { Badge } from '../status.js';

/** Number of messages per page. */
const PAGE = 20;

interface Peeked {
  readonly sequence: number;
  readonly ageMs: number;
  readonly tag?: string;
  readonly key?: string;
  readonly attrs?: Readonly<Record<string, unknown>>;
  readonly body?: unknown;
  readonly text?: string;
  readonly hex?: string;
  readonly size?: number;
  readonly unreadable?: string;
}

/** Browses the messages of a queue without consuming them. A page is fetched once and is not updated live. */
export function Messages({ code, last }: { readonly code: number; readonly last: number }) {
  /** The sequence number after which each visited page starts. The last entry belongs to the current page. */
  const [pages, setPages] = useState<readonly number[]>([0]);
  const [items, setItems] = useState<readonly Peeked[] | undefined>(undefined);
  const [error, setError] = useState('');
  useEffect(() => {
    let isCurrent = true;
    // Fetch one more message than is shown, to know whether there is a next page.
    act<{ items: Peeked[] }>({ do: 'peek', code, after: pages.at(-1), limit: PAGE + 1 }).then(
      (answer) => {
        if (!isCurrent) return;
        setItems(answer.items);
        setError('');
      },
      (failure: Error) => isCurrent && setError(failure.message),
    );
    return () => {
      isCurrent = false;
    };
  }, [code, pages]);
  const shown = items?.slice(0, PAGE);
  const next = shown?.at(-1)?.sequence;
  return (
    <section aria-labelledby="messages">
      <div class="bar">
        <h2 id="messages">
          Messages <span class="quiet">page {pages.length}</span>
        </h2>
        <div class="buttons">
          <button type="button" onClick={() => setPages([...pages])}>
            Refresh
          </button>
          <button type="button" disabled={pages.length === 1} onClick={() => setPages(pages.slice(0, -1))}>
            Previous page
          </button>
          <button
            type="button"
            disabled={next === undefined || (items!.length <= PAGE && next >= last)}
            onClick={() => setPages([...pages, next!])}
          >
            Next page
          </button>
        </div>
      </div>
      {error !== '' && (
        <p class="alarm" role="alert">
          {error}
        </p>
      )}
      {shown?.length === 0 && <p class="empty card">No messages.</p>}
      <ol class="messages card">
        {shown?.map((item) => (
          <QueueMessage key={item.sequence} code={code} item={item} />
        ))}
      </ol>
    </section>
  );
}

/** Returns why a message was dead-lettered, from the attributes of a native queue or the headers of an AMQP queue. */
function deadLetterReason({ attrs = {} }: Peeked): string | undefined {
  const { deadReason, deadGroup, deadCount } = attrs;
  if (deadReason === undefined) {
    const { 'x-last-death-reason': reason, 'x-last-death-queue': queue } = attrs;
    return reason === undefined ? undefined : `${reason} in ${queue}`;
  }
  return `${deadReason}${deadGroup ? ` in ${deadGroup}` : ''}, ${counted(Number(deadCount), 'attempt')}`;
}

function QueueMessage({ code, item }: { readonly code: number; readonly item: Peeked }) {
  const { sequence, ageMs, tag, key, body, attrs = {} } = item;
  const reason = deadLetterReason(item);
  return (
    <li>
      <span class="quiet">
        #{sequence}, {durationText(ageMs)} old{tag ? `, tag ${tag}` : ''}
      </span>
      {key && <b>{key}</b>}
      {reason !== undefined && <Badge tone="warning">{reason}</Badge>}
      <div class="body">
        {body !== undefined ? <Json value={body} /> : <code>{bodyText(item)}</code>}
        {Object.keys(attrs).length > 0 && <Json name="attributes" value={attrs} />}
      </div>
      <Action
        name="Remove"
        question={
          <p>
            Permanently remove message {sequence} from the queue? Groups that have not consumed the message will not
            receive it.
          </p>
        }
        run={async () => {
          const { removed } = await act<{ removed: boolean }>({ do: 'remove', code, sequence });
          return removed ? 'Message removed.' : 'The message was already removed.';
        }}
      />
    </li>
  );
}

function bodyText({ text, hex, size, unreadable }: Peeked): string {
  const body = unreadable ?? text ?? (hex === undefined ? '' : hex.replace(/../g, '$& ').trimEnd());
  return size === undefined ? body : `${body} … (${bytesText(size)})`;
}
