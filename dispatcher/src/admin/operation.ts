import type { AccessRole, Actor, Right } from '../access/role.js';
import type { ListColumn } from '../core/columns.js';
import type { Caller } from './caller.js';
import type { AdminContext } from './context.js';
import type { Fields, Inputs } from './input.js';
import type { Lists } from './query/list.js';
import type { LiveRates } from './query/rates.js';

interface Operation {
  /** Permission that the caller needs. */
  readonly right: Right;
  readonly summary: string;
  readonly inputs: Inputs;
  /**
   * The cluster node that runs the operation by default. `queue` is the node that stores the queue, `broker` is the
   * node that hosts the AMQP broker, and `named` requires the caller to name a node. `all` runs an action on every node
   * and sums the counts that it returns. If undefined, the receiving node runs it.
   */
  readonly at?: 'queue' | 'broker' | 'named' | 'all';
}

/** Marks operations to be routed to the node that hosts the AMQP broker. */
export function atBroker<T extends Operation>(operations: Readonly<Record<string, T>>): Record<string, T> {
  return Object.fromEntries(Object.entries(operations).map(([name, each]) => [name, { ...each, at: 'broker' }]));
}

/** An admin operation that is requested with `do`, such as purging a queue. */
export interface Action extends Operation {
  /** Set for an action that is repeated many times within one operation, and is therefore left out of the audit log. */
  readonly auditsOnlyFailures?: true;
  /** Whether a request only prepares the action. It is audited only if it fails, as a failure of the action itself. */
  readonly isOpening?: (fields: Fields) => boolean;
  /** Whether applications send such a request with every write, so that the main log has it only at the level `debug`. */
  readonly isRoutine?: (fields: Fields) => boolean;
  /** Whether the action can read, delete or move any message of a queue, which a role with a filter may not do. */
  readonly ignoresFilter?: true;
  /** Whether a role that lacks `right` may run the action with these fields, which are not validated yet. */
  isOpenTo?(role: AccessRole, given: Fields): boolean;
  /** Checks the fields as the caller sent them, on the node that receives the request. Unknown ones are dropped afterwards. */
  check?(given: Fields): void;
  run(dispatcher: AdminContext, fields: Fields, actor: Actor): Promise<object>;
}

/** Marks an action that is refused to a role with a filter. */
export function unfiltered(action: Action): Action {
  return { ...action, ignoresFilter: true };
}

/** The client that requested a view. `caller` is known only on the node that received the request. */
export interface Viewer extends Actor {
  readonly caller?: Caller;
}

/** A read-only admin query that is requested with `show`. */
export interface View extends Operation {
  /** The columns, if the view is a list. */
  readonly columns?: Readonly<Record<string, Pick<ListColumn<never>, 'type' | 'description'>>>;
  /** Whether the result depends on the caller and therefore must not be shared with other watchers. */
  readonly personal?: true;
  /** Whether the result depends on the caller's role. Such a view is not shared, but may run on another node. */
  readonly byRole?: true;
  /** Whether the receiving node can answer by itself, although `at` names another node. */
  isLocal?(dispatcher: AdminContext, fields: Fields): boolean;
  /** Opens the view to sessions that lack `right`, and reduces its answer to what their role may know. */
  restrict?(answer: string, role: AccessRole): string;
  /**
   * Returns the view as JSON.
   * @param live Rate tracker, present only for a live view.
   */
  show(dispatcher: AdminContext, fields: Fields, lists: Lists, live?: LiveRates, by?: Viewer): Promise<string>;
  /** Returns this node's contribution to a cluster-wide view. */
  part?(dispatcher: AdminContext, fields: Fields, lists: Lists, live?: LiveRates): Promise<object>;
}
