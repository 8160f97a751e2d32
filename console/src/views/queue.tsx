import { bytesText, compactText, counted, durationText } from '@trunkline/dispatcher/internal/words';
import { useState } from 'preact/hooks';
import { type ChartDefinition, Charts } from '../chart.js';
import { fillOf, queuePlace } from '../columns.js';
import type { GridAnswer } from '../grid.js';
import { rangeOf, useEvents, useRecording } from '../history.js';
import { addressOf, type Route } from '../route.js';
import type { GroupRow, QueueRow, ServiceDescription } from '../rows.js';
import { Badge, Tile, Unavailable } from '../status.js';
import { type Me, useView } from '../view.js';
import { DeleteQueue, PublishTest, Purge, Redrive } from './queue-actions.js';
import { Groups } from './queue-groups.js';
import { Messages } from './queue-messages.js';
import { QueueOptions } from './queue-options.js';

const charts: readonly ChartDefinition[] = [
  {
    title: 'Message rates',
    unit: 'rate',
    lines: [
      ['published', 'published', 'second'],
      ['delivered', 'delivered', 'third'],
      ['acknowledged', 'acknowledged', 'first'],
    ],
  },
  { title: 'Backlog', unit: 'count', lines: [['backlog', 'not started', 'third']] },
  { title: 'Oldest message', unit: 'ms', lines: [['oldestAgeMs', 'age', 'third']] },
  {
    title: 'Retries',
    unit: 'rate',
    lines: [
      ['redelivered', 'redelivered', 'second'],
      ['deadLettered', 'dead-lettered', 'critical'],
    ],
  },
];

/** The page of one queue, with its history, consumer groups, messages and actions. */
export function QueuePage({ route, me }: { readonly route: Route; readonly me: Me }) {
  const code = Number(route.query.get('code'));
  const { answer, error } = useView<GridAnswer<QueueRow>>({ show: 'queues', where: `code == ${code}`, limit: 1 });
  const { answer: description } = useView<ServiceDescription>({ show: 'service', code }, '10s');
  const recording = useRecording(String(code), rangeOf(route));
  // The other kinds of events concern live services only.
  const events = useEvents('kind == "store" || kind == "memory" || kind == "node"')?.items;
  const [changes, setChanges] = useState(0);
  const onChange = () => setChanges((count) => count + 1);
  if (answer === undefined) return <Unavailable error={error} />;
  const [queue] = answer.items;
  if (queue === undefined) return <p class="empty">Unknown queue {code}.</p>;
  const { name, declaredBy, orphaned, storage, node, deadLetterQueue: deadLetter } = queue;
  const owner = queue.origin || code;
  const holdsDeadLetters = description?.kind === 'queue' && description.holdsDeadLetters;
  const may =
    me.rights.includes('queues') || (me.adminQueues ?? []).some(({ from, to }) => from <= owner && owner <= to);
  return (
    <>
      <section aria-labelledby="title">
        <div class="bar">
          <h2 id="title">
            {name}{' '}
            <span class="quiet">
              {declaredBy === 'amqp' ? queuePlace(queue) : `queue ${code}`}
              {node !== undefined && ` on ${node}`}
            </span>{' '}
            <Badge tone="neutral">{storage === 'disk' ? 'durable' : 'in memory'}</Badge>{' '}
            {holdsDeadLetters && <Badge tone="neutral">dead letters</Badge>}
            {orphaned && <Badge tone="neutral">orphaned</Badge>}
          </h2>
          {deadLetter !== 0 && (
            <a class="button" href={addressOf('queue', { code: deadLetter })}>
              Dead letters
            </a>
          )}
          {may && holdsDeadLetters && <Redrive queue={queue} onChange={onChange} />}
          {may && !orphaned && declaredBy !== 'dispatcher' && <PublishTest queue={queue} />}
          {may && <Purge queue={queue} onChange={onChange} />}
          {may && (declaredBy === 'admin' || orphaned) && <DeleteQueue queue={queue} />}
        </div>
        <Figures queue={queue} />
      </section>
      <QueueOptions queue={queue} />
      <Charts route={route} definitions={charts} recording={recording} events={events} />
      <Groups queue={queue} may={may} />
      {may && (
        <Messages
          key={queue.instance}
          queue={queue}
          changes={changes}
          mayRedrive={holdsDeadLetters || deadLetter === 0}
        />
      )}
    </>
  );
}

function Figures({ queue }: { readonly queue: QueueRow }) {
  const { messages, bytes, groups, oldestAgeMs, published, rejected, dropped, privateConsumers } = queue;
  const sum = (count: (group: GroupRow) => number) => groups.reduce((all, group) => all + count(group), 0);
  const failing = sum(({ failing }) => failing);
  return (
    <dl class="tiles">
      <Tile label="Messages" value={compactText(messages)} note={bytesText(bytes)} share={fillOf(queue)} />
      <Tile label="Oldest message" value={messages === 0 ? undefined : durationText(oldestAgeMs)} />
      <Tile
        label="Consumers"
        value={compactText(sum(({ members }) => members.length) + privateConsumers)}
        note={`in ${counted(groups.length, 'group')}`}
      />
      <Tile
        label="Unacknowledged"
        value={compactText(sum(({ outstanding }) => outstanding))}
        note="in flight or prefetched"
      />
      <Tile
        label="Failing"
        value={compactText(failing)}
        note={`${compactText(sum(({ redelivered }) => redelivered))} redelivered`}
        tone={failing > 0 ? 'warning' : undefined}
      />
      <Tile
        label="Rejected"
        value={compactText(rejected)}
        note="since startup"
        tone={rejected > 0 ? 'critical' : undefined}
      />
      <Tile
        label="Dropped"
        value={compactText(dropped)}
        note={`of ${compactText(published)} published`}
        tone={dropped > 0 ? 'critical' : undefined}
      />
    </dl>
  );
}
