import type { Right } from '../access/role.js';
import type { Caller } from './caller.js';
import type { AdminContext } from './context.js';
import type { Fields, Inputs } from './input.js';
import type { ListColumn, Lists } from './query/list.js';
import type { Rates } from './query/rates.js';

interface Operation {
  /** What a caller has to be allowed. */
  readonly right: Right;
  readonly summary: string;
  readonly inputs: Inputs;
  /**
   * Which node of a cluster it is for, where the caller names none: the home of the queue, the home of the broker, or he has to name
   * one. Undefined: the one that is asked.
   */
  readonly at?: 'queue' | 'broker' | 'named';
}

/** The same operations, for the node that has the broker. */
export function atBroker<T extends Operation>(operations: Readonly<Record<string, T>>): Record<string, T> {
  return Object.fromEntries(Object.entries(operations).map(([name, each]) => [name, { ...each, at: 'broker' }]));
}

/** Something that an operator can do to the dispatcher. */
export interface Action extends Operation {
  run(dispatcher: AdminContext, fields: Fields): Promise<object>;
}

/** Something that an operator can look at. */
export interface View extends Operation {
  /** The members of a row, for a list. */
  readonly columns?: Readonly<Record<string, Pick<ListColumn<never>, 'type' | 'description'>>>;
  /** Whether the answer is about the caller, and for nobody else therefore. */
  readonly personal?: true;
  /** Returns the answer as JSON. @param live what it remembers, if it is asked again and again */
  show(dispatcher: AdminContext, fields: Fields, lists: Lists, live?: Rates, caller?: Caller): Promise<string>;
  /** Of a view of the whole cluster: what one node adds to it. */
  part?(dispatcher: AdminContext, fields: Fields, lists: Lists, live?: Rates): Promise<object>;
}
