import { dateOf, type Moment } from '../../core/columns.js';
import type { AccountName } from '../../memory/budget.js';
import type { AdminContext } from '../context.js';
import { bytesText, listText, shortName } from '../words.js';
import type { Trouble } from './problems.js';

/** Number of services that the problem names. */
const MAX_NAMED = 3;

const QUEUES = ['Consume or purge the largest in-memory queues', 'queues --sort -bytes'] as const;
const PUBLISHERS = ['Slow the publishers down', 'status'] as const;

const users: Record<AccountName, readonly [what: string, remedy: string, command: string]> = {
  queues: ['in-memory queues', ...QUEUES],
  blocked: ['blocked publishes', ...QUEUES],
  publishing: ['publishes that are being stored', ...PUBLISHERS],
  incoming: ['partly received messages', ...PUBLISHERS],
  cache: ['caches', 'Reduce the number of connections, subscriptions and queues', 'status'],
  outboxes: ['responses for slow subscribers', 'Disconnect slow subscribers', 'sessions --sort -outboxBytes'],
  retained: [
    'retained responses',
    'Lower "keep" or "limits.maxStreams" of the largest services',
    'services --sort -retainedBytes',
  ],
  ids: ['message IDs', "Shrink the queues' deduplication windows", 'queues'],
  held: ['held messages of ordered queues', 'Repair or purge the blocked keys', 'queues'],
  params: [
    'params of streams',
    'Lower "limits.maxParams", set "limits.maxSubscriptions" in the roles',
    'sessions --sort -requests',
  ],
  sources: ['the process of the sources', 'Fetch fewer or smaller documents', 'services'],
};

/** Describes a memory shortage by its effects and its largest account. */
export function memoryProblem({ core: { memory }, registry }: AdminContext, at: Moment): Trouble {
  const { used, limit, accounts, alarm } = memory.usage();
  const [name, bytes] = Object.entries(accounts).reduce((one, other) => (other[1] > one[1] ? other : one));
  const [what, remedy, command] = users[name as AccountName];
  const effects = [
    alarm && 'publishers are blocked',
    memory.refusesStreams && 'new streams are refused',
    memory.retained.isExhausted && 'retained responses are evicted',
  ].filter(Boolean);
  const history = memory.retained.rings.wereShortenedRecently ? ['rings are shortened'] : [];
  const figures = [`${bytesText(used)} of ${bytesText(limit)} used`, `${bytesText(bytes)} by ${what}`];
  if (name === 'retained') figures.push(...largestServices(registry));
  return {
    kind: 'memory',
    severity: effects.length > 0 ? 'critical' : 'warning',
    text: `${alarm ? 'memory alarm' : 'memory is low'}: ${[...effects, ...history, ...figures].join(', ')}`,
    since: alarm ? dateOf(memory.alarmSince, at) : 0,
    subscribers: 0,
    messages: 0,
    advice: `${remedy}, or raise memory.limit and reload the configuration.`,
    command: `trunkline ${command}`,
  };
}

function largestServices(registry: AdminContext['registry']): string[] {
  const names = [...registry.allServices()]
    .filter(({ totals }) => totals.retainedBytes > 0)
    .sort((one, other) => other.totals.retainedBytes - one.totals.retainedBytes)
    .slice(0, MAX_NAMED)
    .map(({ definition, totals }) => `${shortName(definition.name)} (${bytesText(totals.retainedBytes)})`);
  return names.length === 0 ? [] : [`led by ${listText(names)}`];
}
