import type { Core } from '../../core/core.js';
import type { History } from './history.js';
import type { ResponseSource } from './response-source.js';

/** A stream as seen by the code that only reads its retained responses. */
export interface RetainingStream {
  readonly core: Core;
  readonly sequence: number;
  readonly isTable: boolean;
  readonly history: History | undefined;
  readonly responseSource: ResponseSource | undefined;
}
