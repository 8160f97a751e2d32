import type { Right } from '../access/role.js';
import type { Caller } from './caller.js';
import type { AdminContext } from './context.js';
import type { Fields, Inputs } from './input.js';
import type { ListColumn, Lists } from './query/list.js';
import type { Rates } from './query/rates.js';

interface Operation {
  /** Permission that the caller needs. */
  readonly right: Right;
  readonly summary: string;
  readonly inputs: Inputs;
  /**
   * The cluster node that runs the operation by default. `queue` is the node that stores the queue, `broker` is the
   * node that hosts the AMQP broker, and `named` requires the caller to name a node. If undefined, the receiving node
   * runs it.
   */
  readonly at?: 'queue' | 'broker' | 'named';
}

/** Marks operations to be routed to the node that hosts the AMQP broker. */
export function atBroker<T extends Operation>(operations: Readonly<Record<string, T>>): Record<string, T> {
  return Object.fromEntries(Object.entries(operations).map(([name, each]) => [name, { ...each, at: 'broker' }]));
}

/** An admin operation that is requested with `do`, such as purging a queue. */
export interface Action extends Operation {
  run(dispatcher: AdminContext, fields: Fields): Promise<object>;
}

/** A read-only admin query that is requested with `show`. */
export interface View extends Operation {
  /** The columns, if the view is a list. */
  readonly columns?: Readonly<Record<string, Pick<ListColumn<never>, 'type' | 'description'>>>;
  /** Whether the result depends on the caller and therefore must not be shared with other watchers. */
  readonly personal?: true;
  /**
   * Returns the view as JSON.
   * @param live Rate tracker, present only for a live view.
   */
  show(dispatcher: AdminContext, fields: Fields, lists: Lists, live?: Rates, caller?: Caller): Promise<string>;
  /** Returns this node's contribution to a cluster-wide view. */
  part?(dispatcher: AdminContext, fields: Fields, lists: Lists, live?: Rates): Promise<object>;
}
