import { counted, exactText } from '@trunkline/dispatcher/internal/words';
import type { Message } from '@trunkline/subscriber';
import { useEffect, useState } from 'preact/hooks';
import { currentClient } from '../dispatcher.js';
import { hex, moment } from '../format.js';
import { Json } from '../parts.js';
import type { StreamRow } from '../rows.js';
import { Badge, type Tone } from '../status.js';

/** Number of recent messages shown. */
const SHOWN = 50;
/** Number of bytes shown of a binary body. */
const HEX_BYTES = 512;
const TEXT_LENGTH = 4000;
/** Redraw interval of the message list, in milliseconds. */
const REDRAW = 250;

interface WatchedMessage {
  readonly id: number;
  readonly time: number;
  readonly sequence: number;
  readonly tag: string;
  readonly key: string;
  readonly json: boolean;
  readonly body: unknown;
}

let last = 0;

/** Copies the displayed fields of a message, so that the message's buffer is not retained. */
function watched(message: Message): WatchedMessage {
  const { sequence, tag, key, isJson } = message;
  return { id: ++last, time: Date.now(), sequence, tag, key, json: isJson, body: bodyOf(message) };
}

function bodyOf(message: Message): unknown {
  try {
    return message.isJson ? message.json() : message.text().slice(0, TEXT_LENGTH);
  } catch {
    const { body } = message;
    return `${hex(body.subarray(0, HEX_BYTES))}${body.length > HEX_BYTES ? ` … (${exactText(body.length)} bytes)` : ''}`;
  }
}

interface LiveOutputProps {
  readonly code: number;
  /** The params as JSON or hexadecimal text, as the admin views show them. */
  readonly params: string;
  readonly filter: string;
  /** Whether to be subscribed. The messages received so far stay visible afterwards. */
  readonly on: boolean;
  readonly onEnd: () => void;
}

/** Shows the latest messages of a stream. The console subscribes like any other client. */
export function LiveOutput({ code, params, filter, on, onEnd }: LiveOutputProps) {
  const [messages, setMessages] = useState<readonly WatchedMessage[]>([]);
  const [count, setCount] = useState(0);
  const [status, setStatus] = useState<readonly [tone: Tone, state: string, reason: string] | undefined>(undefined);
  useEffect(() => {
    const client = currentClient();
    if (!on || client === undefined) return undefined;
    setStatus(['neutral', 'pending', '']);
    setMessages([]);
    setCount(0);
    let waiting: WatchedMessage[] = [];
    let came = 0;
    let isActive = true;
    const subscription = client.subscribe(code, { params: paramsOf(params), filter }, (message) => {
      came++;
      waiting.push(watched(message));
      if (waiting.length > SHOWN) waiting.shift();
    });
    const draw = () => {
      if (waiting.length === 0) return;
      const news = waiting.reverse();
      waiting = [];
      setMessages((before) => [...news, ...before].slice(0, SHOWN));
      setCount(came);
    };
    subscription.on('error', () => {});
    subscription.on('waiting', ({ message }) => setStatus(['warning', 'pending', message]));
    subscription.on('status', ({ state, reason }) => {
      if (state !== 'ended') setStatus([state === 'live' ? 'ok' : 'warning', state, reason]);
    });
    subscription.on('end', ({ code: reason, message }) => {
      if (!isActive) return;
      isActive = false;
      draw();
      setStatus(reason === 'COMPLETED' ? ['neutral', 'completed', ''] : ['critical', reason, message]);
      onEnd();
    });
    const timer = setInterval(draw, REDRAW);
    return () => {
      if (isActive) setStatus(['neutral', 'stopped', '']);
      isActive = false;
      clearInterval(timer);
      void subscription.unsubscribe();
    };
  }, [on, code, params, filter]);
  if (status === undefined) return null;
  const [tone, state, reason] = status;
  return (
    <>
      <p role="status">
        <Badge tone={tone}>{state}</Badge> {reason}
      </p>
      <p class="quiet">{on && count === 0 ? 'Waiting for the next message …' : counted(count, 'message')}</p>
      <ol class="messages card">
        {messages.map(({ id, time, sequence, tag, key, json, body }) => (
          <li key={id}>
            <span class="quiet">
              {moment(time)} #{sequence}
              {tag !== '' && ` tag ${tag}`}
            </span>
            {key !== '' && <b>{key}</b>}
            <div class="body">{json ? <Json value={body} /> : <code>{String(body)}</code>}</div>
          </li>
        ))}
      </ol>
    </>
  );
}

/** Shows the live messages of a stream on request, with an optional filter. */
export function Watch({ stream }: { readonly stream: StreamRow }) {
  const [filter, setFilter] = useState('');
  const [on, setOn] = useState(false);
  const start = (event: Event) => {
    event.preventDefault();
    const typed = new FormData(event.currentTarget as HTMLFormElement).get('filter');
    setFilter(String(typed ?? '').trim());
    setOn(true);
  };
  return (
    <section aria-labelledby="watch">
      <form class="bar" onSubmit={start}>
        <h2 id="watch">Messages</h2>
        <input
          class="find"
          type="text"
          name="filter"
          aria-label="message filter"
          placeholder={'filter, such as key == "all"'}
          spellcheck={false}
        />
        <button type="submit" class="strong">
          {on ? 'Filter' : 'Watch'}
        </button>
        {on && (
          <button type="button" onClick={() => setOn(false)}>
            Stop
          </button>
        )}
      </form>
      <LiveOutput code={stream.code} params={stream.params} filter={filter} on={on} onEnd={() => setOn(false)} />
    </section>
  );
}

/** Converts displayed params (text or hex) back to bytes. */
function paramsOf(text: string): Uint8Array {
  if (/^0x([0-9a-f]{2})+$/.test(text)) {
    return Uint8Array.from(text.slice(2).match(/../g)!, (byte) => Number.parseInt(byte, 16));
  }
  return new TextEncoder().encode(text);
}
