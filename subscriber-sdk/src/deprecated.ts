// Names from earlier releases, kept so that existing applications still compile and run.
import { Consumer, type ConsumerEvents, type ConsumerState } from './consumers/consumer.js';

/** @deprecated Use `Consumer`. */
export const Consumption: typeof Consumer = Consumer;
/** @deprecated Use `Consumer`. */
export type Consumption = Consumer;
/** @deprecated Use `ConsumerEvents`. */
export type ConsumptionEvents = ConsumerEvents;
/** @deprecated Use `ConsumerState`. */
export type ConsumptionState = ConsumerState;
