import { type AccessRole, verbs } from '../../access/role.js';
import type { AdminContext } from '../context.js';
import type { Fields } from '../input.js';
import type { View } from '../operation.js';

/** The codes of one service or queue. `vhost` is set for a queue that an AMQP client has declared. */
interface Match {
  readonly from: number;
  readonly to: number;
  readonly kind: 'live' | 'queue';
  readonly vhost?: string | undefined;
}

/** Resolves a name. Configured names take precedence, so that no client can capture one by declaring a queue. */
export const codes: View = {
  right: 'view',
  at: 'queue',
  summary: 'The service codes of the live services or queues with a name.',
  inputs: {
    name: { description: 'Name of the service or queue.', type: 'string', maxLength: 1024, required: true },
    queue: { description: 'Look for a queue instead of a live service.', type: 'boolean', default: false },
  },
  isLocal: (dispatcher, fields) => fields.queue !== true || configured(dispatcher, fields).length > 0,
  async show(dispatcher, fields) {
    const items = configured(dispatcher, fields);
    return JSON.stringify({ items: items.length === 0 && fields.queue === true ? stored(dispatcher, fields) : items });
  },
  restrict(answer, role) {
    const { items } = JSON.parse(answer) as { items: Match[] };
    return JSON.stringify({ items: items.filter((match) => mayUse(role, match)) });
  },
};

function configured({ configuration: { services, queues } }: AdminContext, { name, queue }: Fields): Match[] {
  return queue === true
    ? queues.filter((each) => each.name === name).map(({ code }) => ({ from: code, to: code, kind: 'queue' }))
    : services.filter((each) => each.name === name).map(({ from, to }) => ({ from, to, kind: 'live' }));
}

function stored({ queues }: AdminContext, { name }: Fields): Match[] {
  const matches: Match[] = [];
  for (const { declaration } of queues.allStored()) {
    const { code, by, amqp } = declaration;
    if (declaration.name !== name) continue;
    matches.push({ from: code, to: code, kind: 'queue', vhost: by === 'amqp' ? amqp?.vhost : undefined });
  }
  return matches;
}

function mayUse(role: AccessRole, match: Match): boolean {
  if (verbs.some((verb) => role.within(verb, match).length > 0)) return true;
  if (match.kind === 'live') return role.may('reload');
  if (role.forListedQueue(match.from) !== undefined) return true;
  return role.may('queues') && (match.vhost === undefined || role.asOperator('queues').mayEnter(match.vhost));
}
