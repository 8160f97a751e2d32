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

/** Messages that are looked at with one press. */
const PEEKED = 20;

/** One queue: its groups, its messages, and what can be done to both. */
export function QueuePage({ route, me }: { readonly route: Route; readonly me: Me }) {
  const code = Number(route.query.get('code'));
  const { answer } = useView<GridAnswer<QueueRow>>({ show: 'queues', where: `code == ${code}`, limit: 1 });
  if (answer === undefined) return null;
  const [queue] = answer.items;
  if (queue === undefined) return <p class="empty">There is no queue {code}.</p>;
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
                  Drop all {counted(messages, 'message')} of {name} for good? {counted(groups.length, 'group')} will not
                  get them.
                </p>
              }
              run={async () =>
                `${exactText((await act<{ purged: number }>({ do: 'purge', code })).purged)} messages were dropped.`
              }
            />
          )}
          {may && declaredBy === 'admin' && (
            <Action
              name="Delete queue"
              question={
                <p>
                  Delete {name} with {counted(messages, 'message')} and {counted(groups.length, 'group')} for good?
                </p>
              }
              run={async () => {
                const { deleted } = await act<{ deleted: boolean }>({ do: 'deleteQueue', code });
                return deleted ? 'It was deleted.' : 'It was gone already.';
              }}
            />
          )}
        </div>
        <p>
          {counted(messages, 'message')}, {bytesText(queue.bytes)} {storage === 'disk' ? 'on disk' : 'in memory'}
          {messages > 0 && `, ${exactText(first)} to ${exactText(last)}, the oldest ${durationText(oldestAgeMs)} old`}.{' '}
          {exactText(queue.published)} were published since the start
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
      <h2 id="groups">Groups</h2>
      {groups.length === 0 ? (
        <div class="empty">
          <p>Nobody reads this queue. This does, and takes turns with others of its group:</p>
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
                  waiting
                </th>
                <th scope="col" class="number">
                  in flight
                </th>
                <th scope="col" class="number">
                  again
                </th>
                <th scope="col" class="number">
                  dead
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
                    {group.online ? group.members.length : <b class="alarm">nobody</b>}
                  </td>
                  <td class="number">{exactText(group.waiting)}</td>
                  <td class="number">{exactText(group.outstanding)}</td>
                  <td class="number">{exactText(group.redelivered)}</td>
                  <td class="number">
                    <Bad count={group.deadLettered} />
                  </td>
                  <td>{group.filter === '' ? <span class="quiet">everything</span> : <code>{group.filter}</code>}</td>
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
              Deliver to {name} again? {counted(waiting, 'message waits', 'messages wait')} for it.
            </p>
          ) : (
            <p>
              Stop deliveries to {name}, also over restarts? {counted(group.members.length, 'consumer')} will get
              nothing until it is resumed; what is published waits.
            </p>
          )
        }
        run={async () => {
          await act({ do: paused ? 'resumeGroup' : 'pauseGroup', code, group: name });
          return paused ? 'Deliveries go on.' : 'It is paused.';
        }}
      />
      <Action
        name="Redeliver"
        question={
          <p>
            Deliver again now what {name} has in flight ({exactText(outstanding)}) or has put off? Consumers that are at
            work on a message may do it twice.
          </p>
        }
        run={async () => {
          const { redelivered } = await act<{ redelivered: number }>({ do: 'redeliver', code, group: name });
          return `${counted(redelivered, 'message comes', 'messages come')} again.`;
        }}
      />
      {!online && (
        <Action
          name="Forget"
          question={
            <p>
              Forget the group {name} and its position? {counted(waiting, 'message')} that wait for it are not kept for
              it any more.
            </p>
          }
          run={async () => {
            const { deleted } = await act<{ deleted: boolean }>({ do: 'deleteGroup', code, group: name });
            return deleted ? 'It was forgotten.' : 'It was gone already.';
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

/** Looks at messages without taking them. Each press looks anew: they come and go. */
function Messages({ code }: { readonly code: number }) {
  const [items, setItems] = useState<readonly Peeked[] | undefined>(undefined);
  const [error, setError] = useState('');
  const look = async (after: number) => {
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
        <button type="button" onClick={() => void look(0)}>
          {items === undefined ? 'Look at the oldest' : 'The oldest'}
        </button>
        {next !== undefined && items!.length === PEEKED && (
          <button type="button" onClick={() => void look(next)}>
            Newer ones
          </button>
        )}
      </div>
      {error !== '' && (
        <p class="alarm" role="alert">
          {error}
        </p>
      )}
      {items?.length === 0 && <p class="quiet">There are none.</p>}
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
                  Take message {item.sequence} out of the queue for good? Groups that have not read it do not get it.
                </p>
              }
              run={async () => {
                const { removed } = await act<{ removed: boolean }>({ do: 'remove', code, sequence: item.sequence });
                return removed ? 'It was removed.' : 'It was gone already.';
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
