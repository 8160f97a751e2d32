import { backlogOf, blockedKeyText, counted, exactText, idleConsumerLines } from '@trunkline/dispatcher/internal/words';
import { Action } from '../action.js';
import { Bad, Count } from '../columns.js';
import { act } from '../dispatcher.js';
import { Command } from '../parts.js';
import type { GroupRow, QueueRow } from '../rows.js';
import { Badge } from '../status.js';
import { readGroup } from '../subjects.js';

/** The group that all AMQP consumers of a queue share. It cannot be deleted. */
const AMQP_GROUP = 'amqp';

export function Groups({ queue, may }: { readonly queue: QueueRow; readonly may: boolean }) {
  const { code, groups } = queue;
  const isOrdered = groups.some(({ held }) => held !== undefined);
  return (
    <section aria-labelledby="groups">
      <div class="bar">
        <h2 id="groups">Consumer groups</h2>
      </div>
      {groups.length === 0 ? (
        <div class="empty card">
          <p>This queue has no consumer groups. To read its messages without removing them, run:</p>
          <Command text={`npx trunkline peek ${code}`} />
        </div>
      ) : (
        <div class="wide card">
          <table class="stacked">
            <thead>
              <tr>
                <th scope="col">name</th>
                <th scope="col">state</th>
                <th scope="col" class="number">
                  consumers
                </th>
                <th
                  scope="col"
                  class="number"
                  title="due messages that no consumer has started, including prefetched ones"
                >
                  backlog
                </th>
                <th scope="col" class="number" title="in flight or prefetched">
                  unacknowledged
                </th>
                <th scope="col" class="number" title="messages that wait for a retry or for their delay">
                  delayed
                </th>
                {isOrdered && (
                  <th
                    scope="col"
                    class="number"
                    title="the part of the backlog that waits for an earlier message with the same key"
                  >
                    held
                  </th>
                )}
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
                  <td>
                    <GroupState group={group} />
                    {group.blockedKey && <div class="quiet">{blockedKeyText(group.blockedKey)}</div>}
                    {idleConsumerLines(group.members).map((line) => (
                      <div key={line} class="quiet">
                        {line}
                      </div>
                    ))}
                  </td>
                  <td class="number" data-title="consumers">
                    {group.members.length}
                  </td>
                  <td class="number" data-title="backlog">
                    {exactText(backlogOf(group))}
                  </td>
                  <td class="number" data-title="unacknowledged">
                    {exactText(group.outstanding)}
                  </td>
                  <td class="number" data-title="delayed">
                    <Count count={group.delayed} />
                  </td>
                  {isOrdered && (
                    <td class="number" data-title="held">
                      <Count count={group.held ?? 0} />
                    </td>
                  )}
                  <td class="number" data-title="redelivered">
                    {exactText(group.redelivered)}
                  </td>
                  <td class="number" data-title="dead-lettered">
                    <Bad count={group.deadLettered} />
                  </td>
                  <td>{group.filter === '' ? <span class="quiet">no filter</span> : <code>{group.filter}</code>}</td>
                  {may && (
                    <td>
                      <GroupActions queue={queue} group={group} />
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

function GroupState({ group: { paused, online, failing } }: { readonly group: GroupRow }) {
  if (paused) return <Badge tone="info">paused</Badge>;
  if (failing > 0) return <Badge tone="warning">{exactText(failing)} failing</Badge>;
  return online ? <Badge tone="ok">active</Badge> : <Badge tone="info">no consumers</Badge>;
}

function GroupActions({ queue, group }: { readonly queue: QueueRow; readonly group: GroupRow }) {
  const { name, online, paused } = group;
  const read = () => readGroup(queue, group);
  const target = ({ instance }: GroupRow) => ({ code: queue.code, group: name, instance, node: queue.node });
  return (
    <div class="buttons">
      <Action
        // An open dialog must close instead of turning into the opposite action.
        key={String(paused)}
        name={paused ? 'Resume' : 'Pause'}
        read={read}
        question={({ waiting, members }: GroupRow) =>
          paused ? (
            <p>
              Resume delivery to {name}? {counted(waiting, 'message is', 'messages are')} waiting.
            </p>
          ) : (
            <p>
              Pause delivery to {name}? The group stays paused across restarts. Its{' '}
              {counted(members.length, 'consumer')} will receive nothing until it is resumed, and new messages stay in
              the queue.
            </p>
          )
        }
        run={async (current) => {
          await act({ do: paused ? 'resumeGroup' : 'pauseGroup', ...target(current) });
          return paused ? 'Delivery resumed.' : 'Delivery paused.';
        }}
      />
      <Action
        name="Redeliver"
        read={read}
        question={({ outstanding }: GroupRow) => (
          <p>
            Redeliver the messages that {name} has not acknowledged ({exactText(outstanding)}) or has delayed? Messages
            that are being processed may be processed twice.
          </p>
        )}
        run={async (current) => {
          const { redelivered } = await act<{ redelivered: number }>({ do: 'redeliver', ...target(current) });
          return `${counted(redelivered, 'message')} will be redelivered.`;
        }}
      />
      {!online && name !== AMQP_GROUP && (
        <Action
          name="Delete group"
          read={read}
          question={({ waiting }: GroupRow) => (
            <p>
              Delete the group {name} and its position? Its {counted(waiting, 'unprocessed message')} will no longer be
              retained for the group.
            </p>
          )}
          run={async (current) => {
            const { deleted } = await act<{ deleted: boolean }>({ do: 'deleteGroup', ...target(current) });
            return deleted ? 'Group deleted.' : 'The group was already deleted.';
          }}
        />
      )}
    </div>
  );
}
