import { bytesText, compactText, durationText, factorText } from '@trunkline/dispatcher/words';
import { toJson } from '../json.js';

export type TopRow = Readonly<Record<string, unknown>>;

/** A column of `top`. One without a width takes what the others leave. */
export interface TopColumn {
  readonly title: string;
  readonly value: (row: TopRow) => string;
  /** Member of the row that it is sorted by. */
  readonly member: string;
  readonly width?: number;
  /** Numbers stand to the right, and the greatest come first. */
  readonly numeric?: boolean;
  /** Whether it is a counter, which is shown as a rate or as a total. */
  readonly rate?: boolean;
}

export interface TopTable {
  readonly view: string;
  readonly columns: readonly TopColumn[];
  /** What it is sorted by at first. */
  readonly sort: string;
  /** What tells a row from all others. */
  readonly key: (row: TopRow) => string;
  /** The view that shows more of a row, with the question for it; without one its members are shown. */
  readonly more?: (row: TopRow) => object;
}

const text = (title: string, member = title, width?: number): TopColumn => ({
  title,
  member,
  value: ({ [member]: value }) => (typeof value === 'string' ? value : toJson(value)),
  ...(width === undefined ? {} : { width }),
});
const number = (title: string, member = title, width = 6): TopColumn => ({
  title,
  member,
  width,
  numeric: true,
  value: ({ [member]: value }) => compactText(Number(value)),
});
const rate = (title: string, member: string): TopColumn => ({ ...number(title, member, 7), rate: true });
const bytes = (title: string, member: string): TopColumn => ({
  ...number(title, member, 8),
  value: ({ [member]: value }) => (value === 0 ? '0' : bytesText(Number(value))),
});

const codes: TopColumn = {
  title: 'code',
  member: 'from',
  width: 9,
  value: ({ from, to }) => (from === to ? String(from) : `${from}-${to}`),
};
/** How many subscribers share one upstream subscription. */
const share: TopColumn = {
  title: 'share',
  member: 'subscribers',
  width: 7,
  numeric: true,
  value: ({ subscribers, upstreams }) => factorText(Number(subscribers), Number(upstreams)).replaceAll(' ', ''),
};

interface GroupOfQueue {
  readonly name: string;
  readonly waiting: number;
  readonly members: readonly unknown[];
}

/** The tables by their keys 1 to 5. */
export const tables: readonly TopTable[] = [
  {
    view: 'services',
    sort: '-messagesOut',
    key: ({ from, to }) => `${from}-${to}`,
    columns: [
      codes,
      text('name'),
      number('subs', 'subscribers'),
      number('upstr', 'upstreams'),
      share,
      rate('in', 'messagesIn'),
      rate('out', 'messagesOut'),
      number('stale', 'stale', 5),
      rate('lost', 'lost'),
    ],
  },
  {
    view: 'streams',
    sort: '-messagesOut',
    key: ({ node, line }) => `${node} ${line}`,
    more: ({ node, line }) => ({ show: 'stream', line, node }),
    columns: [
      text('code', 'code', 6),
      text('params'),
      text('status', 'status', 7),
      number('subs', 'subscribers'),
      number('lanes', 'lanes', 5),
      rate('in', 'messagesIn'),
      rate('out', 'messagesOut'),
    ],
  },
  {
    view: 'sessions',
    sort: '-outboxBytes',
    key: ({ node, id }) => `${node} ${id}`,
    more: ({ node, id }) => ({ show: 'session', id, node }),
    columns: [
      text('id', 'id', 6),
      text('name'),
      number('subs', 'requests'),
      rate('in', 'messagesIn'),
      rate('out', 'messagesOut'),
      bytes('waits', 'outboxBytes'),
      rate('lost', 'lost'),
    ],
  },
  {
    view: 'providers',
    sort: '-streams',
    key: ({ node, name }) => `${node} ${name}`,
    columns: [
      text('name'),
      text('kind', 'kind', 7),
      { ...text('up', 'up', 4), value: ({ up }) => (up === true ? 'yes' : 'NO') },
      number('streams', 'streams', 7),
      number('unanswered', 'unanswered', 10),
      number('waiting', 'waiting', 7),
      number('starts', 'starts', 6),
    ],
  },
  {
    view: 'queues',
    sort: '-messages',
    key: ({ code }) => String(code),
    columns: [
      text('code', 'code', 6),
      text('name'),
      number('messages', 'messages', 8),
      bytes('bytes', 'bytes'),
      {
        ...number('oldest', 'oldestAgeMs', 7),
        value: ({ messages, oldestAgeMs }) => (messages === 0 ? '' : durationText(Number(oldestAgeMs))),
      },
      rate('in', 'published'),
      {
        title: 'groups (waiting)',
        member: 'name',
        width: 22,
        value: ({ groups }) =>
          (groups as readonly GroupOfQueue[])
            .map(
              ({ name, waiting, members }) =>
                `${name}(${compactText(waiting)}${members.length === 0 ? ', nobody' : ''})`,
            )
            .join(' ') || '-',
      },
    ],
  },
];

/** The columns of a table; rows of a cluster say where they are. */
export function columnsOf({ columns }: TopTable, [row]: readonly TopRow[]): readonly TopColumn[] {
  return [...columns, ...['node', 'owner'].flatMap((name) => (row?.[name] === undefined ? [] : [text(name, name, 6)]))];
}

/** Who shares a stream, or what a session subscribes to. */
export const memberTables: Readonly<Record<string, readonly TopColumn[]>> = {
  stream: [text('session', 'session', 8), text('name'), text('filter'), text('return', 'return', 10), number('lost')],
  session: [text('code', 'code', 6), text('params'), text('filter'), text('status', 'status', 7), number('lost')],
};
