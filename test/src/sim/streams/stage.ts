import type { Dice } from '../../support/simulated-runtime.js';
import type { Kind, Model } from './model.js';
import type { TableModel } from './table-model.js';

/** Service codes. A table never completes, an answer always does, and a visit is a short look at a stream of its own. */
export const CODES: Readonly<Record<Kind, number>> = { table: 1, answer: 2, visit: 3 };
export const TABLES = ['table-1', 'table-2'];
export const ANSWERS = ['answer-1', 'answer-2', 'answer-3'];
export const KEYS = ['k1', 'k2', 'k3', 'k4', 'k5', 'k6'];
export const DESKS = ['north', 'south'];

/** What providers and applications need from their process, which is either simulated or real. */
export interface Stage {
  readonly model: Model;
  /** Undefined if no live tables are checked. */
  readonly tables?: TableModel;
  readonly dice: Dice;
  /** The size of a table's values, if it is not the usual one. */
  readonly valueBytes?: number | undefined;
  now(): number;
  later(ms: number, run: () => void): void;
  trace(line: string): void;
}
