import { counted } from '@trunkline/dispatcher/internal/words';
import { useState } from 'preact/hooks';
import { connectProvider } from 'trunkline/browser';
import { Action } from '../action.js';
import { act, currentClient } from '../dispatcher.js';
import type { QueueRow } from '../rows.js';
import { readQueue } from '../subjects.js';

interface ChangeProps {
  readonly queue: QueueRow;
  /** Called when messages may have left the queue. */
  readonly onChange: () => void;
}

export function Purge({ queue, onChange }: ChangeProps) {
  return (
    <Action
      name="Purge"
      read={() => readQueue(queue)}
      question={({ name, messages, groups, declaredBy, amqpName }: QueueRow) => (
        <p>
          Permanently delete {counted(messages, 'message')} from {name}? This affects {counted(groups.length, 'group')}.
          {declaredBy === 'amqp' && amqpName !== '' && ' Messages of higher priorities are deleted too.'}
        </p>
      )}
      run={async ({ code, instance, node }) => {
        const { purged } = await act<{ purged: number }>({ do: 'purge', code, instance, node }).finally(onChange);
        return `${counted(purged, 'message')} deleted.`;
      }}
    />
  );
}

const hasAutomatic = ({ deadLetterQueue, options }: QueueRow): boolean =>
  deadLetterQueue !== 0 && deadLetterQueue !== (options as { deadLetter: unknown }).deadLetter;

export function DeleteQueue({ queue }: { readonly queue: QueueRow }) {
  return (
    <Action
      name="Delete queue"
      read={() => readQueue(queue)}
      question={(current: QueueRow) => (
        <p>
          Permanently delete {current.name} with {counted(current.messages, 'message')} and{' '}
          {counted(current.groups.length, 'group')}?{hasAutomatic(current) && ' Its dead letters are deleted too.'}
        </p>
      )}
      run={async ({ code, instance, node }) => {
        const { deleted } = await act<{ deleted: boolean }>({ do: 'deleteQueue', code, instance, node });
        return deleted ? 'Queue deleted.' : 'The queue was already deleted.';
      }}
    />
  );
}

export function KeepXDeath({ checked, onChange }: { readonly checked: boolean; onChange(checked: boolean): void }) {
  return (
    <label class="checkbox">
      <input
        name="keep-x-death"
        type="checkbox"
        checked={checked}
        onChange={(event) => onChange(event.currentTarget.checked)}
      />
      Keep the x-death header of AMQP messages unchanged
    </label>
  );
}

export function Redrive({ queue, onChange }: ChangeProps) {
  const [filter, setFilter] = useState('');
  const [to, setTo] = useState('');
  const [keepXDeath, setKeepXDeath] = useState(false);
  return (
    <Action
      name="Redrive"
      read={() => readQueue(queue)}
      question={({ name, messages }: QueueRow) => (
        <>
          <p>
            Move dead letters back to the consumer groups that failed them? {name} holds {counted(messages, 'message')}.
          </p>
          <label class="field">
            Only those that match this filter (optional)
            <input
              name="redrive-filter"
              value={filter}
              spellcheck={false}
              placeholder={'attrs.deadGroup == "billing"'}
              onInput={(event) => setFilter(event.currentTarget.value)}
            />
          </label>
          <label class="field">
            Move them to this queue instead (optional)
            <input
              name="redrive-to"
              value={to}
              spellcheck={false}
              placeholder="Code or name"
              onInput={(event) => setTo(event.currentTarget.value)}
            />
          </label>
          <KeepXDeath checked={keepXDeath} onChange={setKeepXDeath} />
        </>
      )}
      run={async ({ code, instance }) => {
        const options = { filter, keepXDeath, instance, ...(to !== '' && { to: /^\d+$/.test(to) ? Number(to) : to }) };
        const {
          redriven,
          skipped,
          reasons,
          destinations,
          names,
          warnings = [],
        } = await currentClient()!.queues.redrive(code, options).finally(onChange);
        const queues = new Set(destinations.map((each) => names?.[each.code] ?? each.code));
        const why = reasons.map(({ reason }) => reason).join('; ');
        return [
          `${counted(redriven, 'message')} moved${to === '' ? ' back' : ''}.`,
          ...(queues.size > 0 ? [`Destination: ${[...queues].join(', ')}.`] : []),
          ...(skipped > 0 ? [`${counted(skipped, 'message')} skipped: ${why}.`] : []),
          ...warnings.map((warning) => `Warning: ${warning}.`),
        ].join(' ');
      }}
    />
  );
}

/** Publishes a message like any other client, so the user's role needs the `publish` permission for the queue. */
export function PublishTest({ queue: { code, name } }: { readonly queue: QueueRow }) {
  const [body, setBody] = useState('{"test": true}');
  const [key, setKey] = useState('');
  return (
    <Action
      name="Publish a test message"
      question={
        <>
          <p>The consumers of {name} receive this message like any other.</p>
          <label class="field">
            Key (optional)
            <input name="key" value={key} spellcheck={false} onInput={(event) => setKey(event.currentTarget.value)} />
          </label>
          <label class="field">
            Body, as JSON or text
            <textarea
              name="body"
              rows={4}
              value={body}
              spellcheck={false}
              onInput={(event) => setBody(event.currentTarget.value)}
            />
          </label>
        </>
      }
      run={async () => `Stored as message ${await publish(code, body, key)}.`}
    />
  );
}

async function publish(code: number, text: string, key: string): Promise<number> {
  const publisher = await connectProvider(currentClient()!.connection);
  try {
    // Send the bytes as typed, because parsing would round large integers.
    const contentType = isJson(text) ? 'application/json' : 'text/plain';
    return await publisher.publish(code, new TextEncoder().encode(text), { key, contentType, timeoutMs: 10_000 });
  } finally {
    await publisher.close();
  }
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}
