import { counted } from '@trunkline/dispatcher/internal/words';
import { useEffect, useState } from 'preact/hooks';
import { Action } from '../action.js';
import { act } from '../dispatcher.js';
import type { ExchangeRow } from '../rows.js';

/** Debounce delay between the last keystroke and the routing query, in milliseconds. */
const DEBOUNCE_MS = 200;

interface Test {
  readonly exchange: string;
  readonly key: string;
  /** The headers as JSON text. */
  readonly headers: string;
}

export interface TestMessageState {
  readonly test: Test;
  readonly change: (changes: Partial<Test>) => void;
  readonly vhost: string;
  /** Queues that the test message would reach. */
  readonly reached: ReadonlySet<string>;
  /** Whether the routing result is available. False while the form is empty or invalid. */
  readonly known: boolean;
  readonly error: string;
}

const nowhere: ReadonlySet<string> = new Set();

function headersOf(text: string): object {
  if (text.trim() === '') return {};
  const headers: unknown = JSON.parse(text);
  if (typeof headers !== 'object' || headers === null || Array.isArray(headers))
    throw new Error('headers must be a JSON object');
  return headers;
}

/** State of the routing tester, which computes the queues that a message would reach without publishing the message. */
export function useTestMessage(vhost: string): TestMessageState {
  const [test, setTest] = useState<Test>({ exchange: '', key: '', headers: '' });
  const [state, setState] = useState({ reached: nowhere, known: false, error: '' });
  useEffect(() => {
    if (test.exchange === '' && test.key === '') {
      setState({ reached: nowhere, known: false, error: '' });
      return undefined;
    }
    let old = false;
    const route = async () => {
      try {
        const { exchange, key } = test;
        const params = { show: 'route', vhost, exchange, key, headers: headersOf(test.headers) };
        const { queues } = await act<{ queues: string[] }>(params);
        if (!old) setState({ reached: new Set(queues), known: true, error: '' });
      } catch (error) {
        if (!old) setState({ reached: nowhere, known: false, error: (error as Error).message });
      }
    };
    const timer = setTimeout(() => void route(), DEBOUNCE_MS);
    return () => {
      old = true;
      clearTimeout(timer);
    };
  }, [vhost, test]);
  return { test, vhost, ...state, change: (changes) => setTest((before) => ({ ...before, ...changes })) };
}

interface TestMessageProps {
  readonly state: TestMessageState;
  readonly exchanges: readonly ExchangeRow[];
  /** Whether the user has permission to publish. */
  readonly may: boolean;
}

/** The form of the routing tester. The binding diagram highlights the queues that the message would reach. */
export function TestMessage({ state, exchanges, may }: TestMessageProps) {
  const { test, change, vhost, reached, known, error } = state;
  const [body, setBody] = useState('');
  const type = exchanges.find(({ name }) => name === test.exchange)?.type;
  const where =
    reached.size === 0
      ? 'Routed to no queue.'
      : `Routed to ${counted(reached.size, 'queue')}: ${[...reached].join(', ')}.`;
  return (
    <div class="bar">
      <label>
        Test routing from{' '}
        <select value={test.exchange} onChange={(event) => change({ exchange: event.currentTarget.value })}>
          {exchanges.map(({ name }) => (
            <option key={name} value={name}>
              {name || '(default)'}
            </option>
          ))}
        </select>
      </label>
      <input
        type="text"
        aria-label="routing key"
        placeholder="routing key"
        value={test.key}
        spellcheck={false}
        onInput={(event) => change({ key: event.currentTarget.value })}
      />
      {type === 'headers' && (
        <input
          type="text"
          aria-label="headers"
          placeholder={'headers, such as {"type":"pdf"}'}
          value={test.headers}
          spellcheck={false}
          onInput={(event) => change({ headers: event.currentTarget.value })}
        />
      )}
      <output class={error !== '' || (known && reached.size === 0) ? 'alarm' : ''}>{error || (known && where)}</output>
      {may && known && (
        <Action
          name="Publish"
          question={
            <>
              <p>
                Publish this message to {test.exchange || 'the default exchange'}? {where}
              </p>
              <label>
                Body
                <textarea rows={3} value={body} onInput={(event) => setBody(event.currentTarget.value)} />
              </label>
            </>
          }
          run={async () => {
            const { exchange, key, headers } = test;
            const message = { vhost, exchange, key, headers: headersOf(headers), body };
            const { queues } = await act<{ queues: string[] }>({ do: 'publishTo', ...message });
            return `Published to ${counted(queues.length, 'queue')}: ${queues.join(', ')}.`;
          }}
        />
      )}
    </div>
  );
}
