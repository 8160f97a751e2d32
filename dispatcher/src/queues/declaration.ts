import { TrunklineError } from '@trunkline/proto';
import { type QueueOptions, queueDefaults } from './options.js';
import type { Range } from './ranges.js';

/**
 * What AMQP clients call a queue.
 * @internal
 */
export interface QueueName {
  readonly vhost: string;
  readonly name: string;
}

/** @internal */
export interface QueueDeclaration {
  /** Service code. */
  readonly code: number;
  /** For people. */
  readonly name: string;
  readonly options: QueueOptions;
  /** Without it the queue has its code only. */
  readonly amqp?: QueueName | undefined;
}

/**
 * Who declared a queue: the configuration file, or at run time an operator or an AMQP client.
 * @internal
 */
export type DeclaredBy = 'configuration' | 'admin' | 'amqp';

/**
 * What is stored of a queue beside its messages.
 * @internal
 */
export interface QueueState {
  readonly last: number;
  readonly floor: number;
  /** Removed messages, where they have no records of their own: in stores of format 1 and 2. */
  readonly removed: readonly Range[];
  /** Bytes of chunks that were deleted above the floor. */
  readonly freed?: number;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true });

/**
 * A queue's declaration, which is stored together with what has to be known of the queue beside its messages.
 * @internal
 */
export class Declaration implements QueueDeclaration {
  readonly code: number;
  readonly name: string;
  readonly options: Required<QueueOptions>;
  readonly amqp: QueueName | undefined = undefined;

  constructor(
    { code, name, options, amqp }: QueueDeclaration,
    readonly by: DeclaredBy,
  ) {
    this.code = code;
    this.name = name;
    this.amqp = amqp;
    this.options = { ...queueDefaults, ...options };
  }

  equals(other: Declaration): boolean {
    const { options } = this;
    const keys = Object.keys(queueDefaults) as (keyof QueueOptions)[];
    if (this.name !== other.name || this.by !== other.by || !this.hasSameName(other)) return false;
    return keys.every((key) => options[key] === other.options[key]);
  }

  /** Whether AMQP clients call both the same. */
  hasSameName({ amqp }: Declaration): boolean {
    return this.amqp?.vhost === amqp?.vhost && this.amqp?.name === amqp?.name;
  }

  encode({ last, floor, freed = 0 }: Omit<QueueState, 'removed'> & { readonly removed?: Iterable<Range> }): Uint8Array {
    const { code, name, amqp, options, by } = this;
    const record = { version: 1, code, name, amqp, by, options, last, floor, freed };
    return encoder.encode(JSON.stringify(record));
  }

  /** @throws TrunklineError STORE_DAMAGED */
  static decode(bytes: Uint8Array): { declaration: Declaration; state: QueueState } {
    try {
      const record = JSON.parse(decoder.decode(bytes));
      const { code, name, amqp, by, options, last, floor, removed = [], freed = 0 } = record;
      if (!Number.isInteger(code) || !Number.isInteger(last) || !Number.isInteger(floor)) throw new Error('no numbers');
      const declaration = new Declaration({ code, name, options, amqp }, by);
      return { declaration, state: { last, floor, removed, freed } };
    } catch (cause) {
      throw new TrunklineError('STORE_DAMAGED', 'the record of a queue cannot be read', { cause });
    }
  }
}
