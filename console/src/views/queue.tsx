import { bytesText, counted, durationText, exactText } from '@trunkline/dispatcher/words';
import { useState } from 'preact/hooks';
import { Action } from '../action.js';
import { Bad } from '../columns.js';
import { act } from '../dispatcher.js';
import type { GridAnswer } from '../grid.js';
import { Command, Json } from '../parts.js';
import type { Route } from '../route.js';
import type { GroupRow, QueueRow } from '../rows.js';
import { type Me, useView } from '../view.js';

/** Number of messages per page. */
const PEEKED = 20;

/** The page of one queue, with its consumer groups, messages and actions. */
export function QueuePage({ route, me }: { readonly route: Route; readonly me: Me }) {
  const code = Number(route.query.get('code'));
  const { answer } = useView<GridAnswer<QueueRow>>({ show: 'queues', where: `code == ${code}`, limit: 1 });
  if (answer === undefined) return null;
  const [queue] = answer.items;
  if (queue === undefined) return <p class="empty">Unknown queue {code}.</p>;
  const { name, messages, first, last, storage, groups, declaredBy, oldestAgeMs } = queue;
  const may = me.rights.includes('queues');
  return (
    <>
      <section aria-labelledby="title">
        <div class="bar">
          <h2 id="title">
            {name} <span class="quiet">queue {code}</span>
          </h2>
          {may && (
            <Action
              name="Purge"
              question={
                <p>
                  Permanently delete {counted(messages, 'message')} from {name}? This affects{' '}
                  {counted(groups.length, 'group')}.
                </p>
              }
              run={async () =>
                `${counted((await act<{ purged: number }>({ do: 'purge', code })).purged, 'message')} deleted.`
              }
            />
          )}
          {may && declaredBy === 'admin' && (
            <Action
              name="Delete queue"
              question={
                <p>
                  Permanently delete {name} with {counted(messages, 'message')} and {counted(groups.length, 'group')}?
                </p>
              }
              run={async () => {
                const { deleted } = await act<{ deleted: boolean }>({ do: 'deleteQueue', code });
                return deleted ? 'Queue deleted.' : 'The queue was already deleted.';
              }}
            />
          )}
        </div>
        <p>
          {counted(messages, 'message')}, {bytesText(queue.bytes)} {storage === 'disk' ? 'on disk' : 'in memory'}
          {messages > 0 && `, sequence ${exactText(first)} to ${exactText(last)}, oldest ${durationText(oldestAgeMs)}`}.{' '}
          {exactText(queue.published)} published since startup
          {queue.dropped > 0 && <b class="alarm">, {exactText(queue.dropped)} dropped</b>}.
        </p>
      </section>
      <Groups code={code} groups={groups} may={may} />
      {may && <Messages code={code} />}
    </>
  );
}

function Groups({
  code,
  groups,
  may,
}: {
  readonly code: number;
  readonly groups: readonly GroupRow[];
  readonly may: boolean;
}) {
  return (
    <section aria-labelledby="groups">
      <h2 id="groups">Consumer groups</h2>
      {groups.length === 0 ? (
        <div class="empty">
          <p>This queue has no consumer groups. To consume as a member of a group, run:</p>
          <Command text={`npx trunkline consume ${code} --group workers`} />
        </div>
      ) : (
        <div class="wide">
          <table>
            <thead>
              <tr>
                <th scope="col">name</th>
                <th scope="col" class="number">
                  consumers
                </th>
                <th scope="col" class="number">
                  backlog
                </th>
                <th scope="col" class="number">
                  in flight
                </th>
                <th scope="col" class="number">
                  redelivered
                </th>
                <th scope="col" class="number">
                  dead-lettered
                </th>
                <th scope="col">filter</th>
                {may && <th scope="col">actions</th>}
              </tr>
            </thead>
            <tbody>
              {groups.map((group) => (
                <tr key={group.name}>
                  <td>{group.name}</td>
                  <td class="number">
                    {group.paused && <b class="alarm">paused, </b>}
                    {group.online ? group.members.length : <b class="alarm">none</b>}
                  </td>
                  <td class="number">{exactText(group.waiting)}</td>
                  <td class="number">{exactText(group.outstanding)}</td>
                  <td class="number">{exactText(group.redelivered)}</td>
                  <td class="number">
                    <Bad count={group.deadLettered} />
                  </td>
                  <td>{group.filter === '' ? <span class="quiet">no filter</span> : <code>{group.filter}</code>}</td>
                  {may && (
                    <td>
                      <GroupActions code={code} group={group} />
                    </td>
                  )}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
    </section>
  );
}

function GroupActions({ code, group }: { readonly code: number; readonly group: GroupRow }) {
  const { name, outstanding, waiting, online, paused } = group;
  return (
    <div class="buttons">
      <Action
        name={paused ? 'Resume' : 'Pause'}
        question={
          paused ? (
            <p>
              Resume delivery to {name}? {counted(waiting, 'message is', 'messages are')} waiting.
            </p>
          ) : (
            <p>
              Pause delivery to {name}? The group stays paused across restarts. Its{' '}
              {counted(group.members.length, 'consumer')} will receive nothing until it is resumed, and new messages
              stay in the queue.
            </p>
          )
        }
        run={async () => {
          await act({ do: paused ? 'resumeGroup' : 'pauseGroup', code, group: name });
          return paused ? 'Delivery resumed.' : 'Delivery paused.';
        }}
      />
      <Action
        name="Redeliver"
        question={
          <p>
            Redeliver the messages that {name} has in flight ({exactText(outstanding)}) or has delayed? Messages that
            are being processed may be processed twice.
          </p>
        }
        run={async () => {
          const { redelivered } = await act<{ redelivered: number }>({ do: 'redeliver', code, group: name });
          return `${counted(redelivered, 'message')} will be redelivered.`;
        }}
      />
      {!online && (
        <Action
          name="Delete group"
          question={
            <p>
              Delete the group {name} and its position? Its backlog of {counted(waiting, 'message')} will no longer be
              retained for the group.
            </p>
          }
          run={async () => {
            const { deleted } = await act<{ deleted: boolean }>({ do: 'deleteGroup', code, group: name });
            return deleted ? 'Group deleted.' : 'The group was already deleted.';
          }}
        />
      )}
    </div>
  );
}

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

/**
 * Browses the messages of a queue without consuming them. The list is fetched on each click and is not updated live.
 */
function Messages({ code }: { readonly code: number }) {
  const [items, setItems] = useState<readonly Peeked[] | undefined>(undefined);
  const [error, setError] = useState('');
  const load = async (after: number) => {
    try {
      setItems((await act<{ items: Peeked[] }>({ do: 'peek', code, after, limit: PEEKED })).items);
      setError('');
    } catch (failure) {
      setError((failure as Error).message);
    }
  };
  const next = items?.at(-1)?.sequence;
  return (
    <section aria-labelledby="messages">
      <div class="bar">
        <h2 id="messages">Messages</h2>
        <button type="button" onClick={() => void load(0)}>
          {items === undefined ? 'Browse messages' : 'First page'}
        </button>
        {next !== undefined && items!.length === PEEKED && (
          <button type="button" onClick={() => void load(next)}>
            Next page
          </button>
        )}
      </div>
      {error !== '' && (
        <p class="alarm" role="alert">
          {error}
        </p>
      )}
      {items?.length === 0 && <p class="quiet">No messages.</p>}
      <ol class="messages">
        {items?.map((item) => (
          <li key={item.sequence}>
            <span class="quiet">
              {item.sequence}, {durationText(item.ageMs)} old{item.tag ? ` tag ${item.tag}` : ''}
            </span>
            {item.key && <b>{item.key}</b>}
            {item.body !== undefined ? <Json value={item.body} /> : <code class="body">{bodyText(item)}</code>}
            {item.attrs !== undefined && Object.keys(item.attrs).length > 0 && (
              <Json name="attributes" value={item.attrs} />
            )}
            <Action
              name="Remove"
              question={
                <p>
                  Permanently remove message {item.sequence} from the queue? Groups that have not consumed the message
                  will not receive it.
                </p>
              }
              run={async () => {
                const { removed } = await act<{ removed: boolean }>({ do: 'remove', code, sequence: item.sequence });
                return removed ? 'Message removed.' : 'The message was already removed.';
              }}
            />
          </li>
        ))}
      </ol>
    </section>
  );
}

function bodyText({ text, hex, size, unreadable }: Peeked): string {
  const body = unreadable ?? text ?? (hex === undefined ? '' : hex.replace(/../g, '$& ').trimEnd());
  return size === undefined ? body : `${body} … (${bytesText(size)})`;
}
