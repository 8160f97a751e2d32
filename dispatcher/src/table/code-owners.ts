import { TrunklineError } from '@trunkline/proto';
import type { Declaration, QueueDeclaration } from '../queues/declaration.js';
import type { Configuration } from './configuration.js';
import type { ServiceDefinition } from './service.js';

/** Who has a service code. A range has only what neither a queue nor a single code or narrower range has. */
export type CodeOwner =
  | { readonly kind: 'queue'; readonly queue: Declaration }
  | { readonly kind: 'service' | 'range'; readonly service: ServiceDefinition };

interface Services {
  service(code: number): { readonly definition: ServiceDefinition } | undefined;
}

/** The queues that are served. */
interface ServedQueues {
  all(): Iterable<{ readonly declaration: Declaration }>;
  entry(code: number): { readonly declaration: Declaration } | undefined;
}

/** The configuration wants a code for itself that a queue has. */
export interface CodeClash {
  readonly code: number;
  /** Names both owners, and says how to mend it. */
  readonly message: string;
}

/** From service code to owner: what the configuration names, and the queues that were declared at run time. */
export class CodeOwners {
  constructor(
    private readonly services: Services,
    private readonly queues: ServedQueues,
  ) {}

  find(code: number): CodeOwner | undefined {
    const entry = this.queues.entry(code);
    if (entry !== undefined) return { kind: 'queue', queue: entry.declaration };
    const service = this.services.service(code)?.definition;
    return service && { kind: service.from === service.to ? 'service' : 'range', service };
  }

  /**
   * Codes of a configuration that queues have which were declared at run time. Within the file no code is named twice:
   * that is checked as it is read.
   */
  clashes({ services, queues }: Pick<Configuration, 'services' | 'queues'>): CodeClash[] {
    const declared = [...this.queues.all()]
      .map(({ declaration }) => declaration)
      .filter(({ by }) => by !== 'configuration');
    if (declared.length === 0) return [];
    const live = new Map(services.filter(({ from, to }) => from === to).map((service) => [service.from, service]));
    const configured = new Map(queues.map((queue) => [queue.code, queue]));
    return declared.flatMap((queue) => {
      const { code } = queue;
      const service = live.get(code);
      if (service !== undefined) return [clash(queue, `the live service ${JSON.stringify(service.name)}`)];
      // The configuration takes over an operator's queue that is kept in the same place.
      const other = configured.get(code);
      const takesOver = queue.by === 'admin' && other?.options.storage === queue.options.storage;
      return other === undefined || takesOver ? [] : [clash(queue, textOf(other))];
    });
  }

  /**
   * A clash that is there since the start stops no reload: its message is logged again.
   * @throws TrunklineError CONFIG_INVALID: a change of the configuration adds one
   */
  refuseAdded(clashes: readonly CodeClash[], current: Configuration): void {
    if (clashes.length === 0) return;
    const before = new Set(this.clashes(current).map(({ code }) => code));
    const added = clashes.find(({ code }) => !before.has(code));
    if (added !== undefined) throw new TrunklineError('CONFIG_INVALID', added.message);
  }
}

/** The queues of a configuration that have their codes for themselves. */
export function withoutClashes({ queues }: Configuration, clashes: readonly CodeClash[]): Configuration['queues'] {
  return queues.filter((queue) => !clashes.some(({ code }) => code === queue.code));
}

function textOf({ name, options }: QueueDeclaration): string {
  return `the queue ${JSON.stringify(name)} ${options.storage === 'disk' ? 'on disk' : 'in memory'}`;
}

function clash(queue: QueueDeclaration, other: string): CodeClash {
  const { code } = queue;
  const mend = `delete it with "trunkline delete ${code}" and reload, or give the other one another code`;
  return { code, message: `${textOf(queue)}, declared at run time, has the code ${code} of ${other}: ${mend}` };
}
