import { parseProviderName } from '../routing/relay-name.js';
import { impliedKind, type Kind, type ServiceDefinition } from '../routing/service.js';

const DECLARED = { calls: 'call', commands: 'command', events: 'events' } as const;

type Options = Pick<ServiceDefinition, 'push' | 'serves' | 'keep' | 'cache' | 'providers'>;

const hasOnlyRelays = ({ providers }: Options): boolean =>
  providers !== 'dynamic' && providers.every((name) => parseProviderName(name).isRelay);

/**
 * Resolves the kind of a service from its options. Events are the default, because that kind assumes nothing about
 * what a new run sends again. A relayed service inherits its kind instead.
 */
export function kindOf(options: Options): Kind {
  const { push, serves } = options;
  if (push) return 'push';
  if (serves !== undefined) return DECLARED[serves];
  return impliedKind(options, !hasOnlyRelays(options));
}
