import type { Kind, ServiceDefinition } from '../routing/service.js';

const DECLARED = { calls: 'call', commands: 'command', events: 'events' } as const;
const RETAINED = { last: 'value', lastPerKey: 'table', ring: 'plain', none: 'plain' } as const;

/** Resolves the kind of a service from its options. */
export function kindOf({ push, serves, keep }: Pick<ServiceDefinition, 'push' | 'serves' | 'keep'>): Kind {
  if (push) return 'push';
  return serves === undefined ? RETAINED[keep.mode] : DECLARED[serves];
}
