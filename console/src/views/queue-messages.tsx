import { bytesText, counted, durationText } from '@trunkline/dispatcher/internal/words';
import { useEffect, useState } from 'preact/hooks';
import { Action } from '../action.js';
import { act } from '../dispatcher.js';
import { moment } from '../format.js';
import { type Page, type Peeked, type Place, readPage } from '../message-pages.js';
import { FilterHint, Json } from '../parts.js';
import type { QueueRow } from '../rows.js';
import { KeepXDeath } from './queue-actions.js';

const OLDEST: Place = { from: 1 };
const NEWEST: Place = { to: Number.MAX_SAFE_INTEGER };

interface MessagesProps {
  readonly queue: QueueRow;
  /** Number of the user's actions that may have removed messages. */
  readonly changes: number;
  readonly mayRedrive: boolean;
}

/**
 * Browses the messages of a queue without consuming them. Every read is audited, so a page is read only at the user's
 * request or action. In between, it loses the messages that have left the head of the queue.
 */
export function Messages({ queue, changes, mayRedrive }: MessagesProps) {
  const { code, instance, first, last } = queue;
  const [query, setQuery] = useState({ place: OLDEST, find: '' });
  const [page, setPage] = useState<(Page & { readonly readAt: number }) | undefined>(undefined);
  const [error, setError] = useState('');
  // The effect ignores `first` and `last`, so that a new message does not replace the page that is being read.
  useEffect(() => {
    const abort = new AbortController();
    const { signal } = abort;
    setPage(undefined);
    setError('');
    readPage({ code, instance, first, last, find: query.find, signal }, query.place).then(
      (found) => signal.aborted || setPage({ ...found, readAt: Date.now() }),
      (failure: Error) => signal.aborted || setError(failure.message),
    );
    return () => abort.abort();
  }, [query, changes]);
  const go = (place: Place) => setQuery({ ...query, place });
  const refresh = () => setQuery((current) => ({ ...current }));
  const submit = (event: Event) => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    setQuery({ place: { from: Number(fields.get('sequence')) || 1 }, find: String(fields.get('search')).trim() });
  };
  const items = page?.items.filter(({ sequence }) => sequence >= first) ?? [];
  const [start, end] = [items[0]?.sequence, page?.items.at(-1)?.sequence];
  const hasLeft = end !== undefined && queue.messages > 0;
  return (
    <section aria-labelledby="messages">
      <div class="bar">
        <h2 id="messages">
          Messages{' '}
          <span class="quiet">{start !== undefined && `${start} to ${end}, as of ${moment(page!.readAt)}`}</span>
        </h2>
        <div class="buttons">
          <button type="button" onClick={refresh}>
            Refresh
          </button>
          <button type="button" onClick={() => go(OLDEST)}>
            Oldest
          </button>
          <button
            type="button"
            disabled={start === undefined || !page?.hasOlder}
            onClick={() => go({ to: start! - 1 })}
          >
            Previous page
          </button>
          <button type="button" disabled={end === undefined || !page?.hasNewer} onClick={() => go({ from: end! + 1 })}>
            Next page
          </button>
          <button type="button" onClick={() => go(NEWEST)}>
            Newest
          </button>
        </div>
      </div>
      <form class="message-search" onSubmit={submit}>
        <input
          name="search"
          type="search"
          aria-label="Search messages"
          placeholder={'text, or filter such as key == "c-7"'}
          spellcheck={false}
        />
        <input name="sequence" type="number" min={1} aria-label="From sequence number" placeholder="from sequence" />
        <button type="submit">Find</button>
      </form>
      {error !== '' && (
        <p class="alarm" role="alert">
          {error}
        </p>
      )}
      {error === '' && start === undefined && (
        <p class="empty card">
          {page === undefined
            ? 'Reading…'
            : hasLeft
              ? 'The messages of this page have left the queue.'
              : 'No messages found.'}
          {page?.items.length === 0 && <FilterHint text={query.find} />}
        </p>
      )}
      {start !== undefined && (
        <ol class="messages card">
          {items.map((item) => (
            <QueueMessage key={item.sequence} queue={queue} item={item} mayRedrive={mayRedrive} onChange={refresh} />
          ))}
        </ol>
      )}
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

interface MessageProps {
  readonly queue: QueueRow;
  readonly item: Peeked;
  /** False if a redrive of this code would read the queue's own dead letter queue. */
  readonly mayRedrive: boolean;
  readonly onChange: () => void;
}

function QueueMessage({ queue: { code, instance }, item, mayRedrive, onChange }: MessageProps) {
  const { sequence, ageMs, tag, key, body, attrs = {} } = item;
  const reason = deadLetterReason(item);
  const [keepXDeath, setKeepXDeath] = useState(false);
  const redrive = async () => {
    const request = { do: 'redrive', code, instance, after: sequence - 1, until: sequence, keepXDeath };
    const { redriven, reasons, warnings } = await act<{
      redriven: number;
      warnings?: string[];
      reasons: { reason: string }[];
    }>(request);
    if (reasons[0] !== undefined) throw new Error(`The message cannot be moved: ${reasons[0].reason}.`);
    onChange();
    if (warnings !== undefined) return `Message moved back. Warning: ${warnings.join('; ')}.`;
    return redriven > 0 ? 'Message moved back.' : 'The message is no longer in the queue.';
  };
  const remove = async () => {
    const { removed } = await act<{ removed: boolean }>({ do: 'remove', code, instance, sequence });
    onChange();
    return removed ? 'Message removed.' : 'The message was already removed.';
  };
  return (
    <li>
      <span class="quiet">
        #{sequence}, {durationText(ageMs)} old{tag ? `, tag ${tag}` : ''}
      </span>
      {key && <b>{key}</b>}
      <div class="buttons">
        {mayRedrive && reason !== undefined && (
          <Action
            name="Redrive message"
            question={
              <>
                <p>Move message {sequence} back to the consumer group that failed it?</p>
                <KeepXDeath checked={keepXDeath} onChange={setKeepXDeath} />
              </>
            }
            run={redrive}
          />
        )}
        <Action
          name="Remove"
          question={
            <p>
              Permanently remove message {sequence} from the queue? Groups that have not consumed the message will not
              receive it.
            </p>
          }
          run={remove}
        />
      </div>
      {reason !== undefined && <div class="reason">{reason}</div>}
      <div class="body">
        {body !== undefined ? <Json value={body} /> : <code>{bodyText(item)}</code>}
        {Object.keys(attrs).length > 0 && <Json name="attributes" value={attrs} />}
      </div>
    </li>
  );
}

function bodyText({ text, hex, size, unreadable }: Peeked): string {
  const body = unreadable ?? text ?? (hex === undefined ? '' : hex.replace(/../g, '$& ').trimEnd());
  return size === undefined ? body : `${body} … (${bytesText(size)})`;
}
