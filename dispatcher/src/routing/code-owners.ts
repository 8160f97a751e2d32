import type { Declaration } from '../queues/declaration.js';
import type { ServiceDefinition } from './service.js';

/**
 * The queue or service that owns a service code. If several match, a queue or a single code wins over a range, and a
 * narrower range wins over a wider one.
 */
export type CodeOwner =
  | { readonly kind: 'queue'; readonly queue: Declaration }
  | { readonly kind: 'service' | 'range'; readonly service: ServiceDefinition };

interface Services {
  service(code: number): { readonly definition: ServiceDefinition } | undefined;
}

/** The active queues, as seen by `CodeOwners`. */
interface ServedQueues {
  entry(code: number): { readonly declaration: Declaration } | undefined;
}

/** Resolves service codes to their owners, covering both the configuration and queues declared at run time. */
export class CodeOwners {
  constructor(
    private readonly services: Services,
    private readonly queues: () => ServedQueues,
  ) {}

  find(code: number): CodeOwner | undefined {
    const entry = this.queues().entry(code);
    if (entry !== undefined) return { kind: 'queue', queue: entry.declaration };
    const service = this.services.service(code)?.definition;
    return service && { kind: service.from === service.to ? 'service' : 'range', service };
  }
}
