import { parseProviderName } from '../routing/relay-name.js';
import type { Kind, ServiceDefinition } from '../routing/service.js';

const DECLARED = { calls: 'call', commands: 'command', events: 'events' } as const;

type Options = Pick<ServiceDefinition, 'push' | 'serves' | 'keep' | 'cache' | 'providers'>;

const hasOnlyRelays = ({ providers }: Options): boolean =>
  providers !== 'dynamic' && providers.every((name) => parseProviderName(name).isRelay);

/**
 * Resolves the kind of a service from its options. Events are the default, because that kind assumes nothing about
 * what a new run sends again.
 * @param byDefault The kind if the options imply none. A relayed service gets it from its upstream dispatcher.
 */
export function kindOf(options: Options, byDefault: Kind = hasOnlyRelays(options) ? 'plain' : 'events'): Kind {
  const { push, serves, keep, cache } = options;
  if (push) return 'push';
  if (serves !== undefined) return DECLARED[serves];
  if (keep.mode === 'last') return 'value';
  if (keep.mode === 'lastPerKey') return 'table';
  return cache === undefined ? byDefault : 'plain';
}
