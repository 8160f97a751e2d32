import { Dice } from '../../support/simulated-runtime.js';

export const ORDERS = 'orders';
export const EVERYTHING = 'everything';
/** Dead letter queue for messages rejected in the other queues. */
export const DEAD = 'dead';
export const QUEUES = [ORDERS, EVERYTHING, DEAD] as const;
export const WORK = 'work';
export const DEAD_LETTER_EXCHANGE = 'graves';
export const KEYS = ['order.new', 'order.paid', 'invoice.new'];
/** Bindings of the topic exchange. */
export const PATTERNS = { [ORDERS]: 'order.*', [EVERYTHING]: '#' };

/** Reference routing: returns the queues that a routing key must reach. */
export const queuesFor = (key: string): readonly string[] =>
  key.startsWith('order.') ? [ORDERS, EVERYTHING] : [EVERYTHING];

export const FAULTS = ['break', 'clientCrash', 'brokerCrash', 'brokerCrash'] as const;

export interface AmqpScenario {
  readonly clients: readonly string[];
  readonly faults: readonly (typeof FAULTS)[number][];
  readonly faultMs: number;
  readonly faultEvery: number;
  /** Range of the network latency, in milliseconds. */
  readonly delay: readonly [number, number];
  readonly flush: readonly [number, number];
}

export function makeAmqpScenario(seed: number): AmqpScenario {
  const dice = new Dice(seed * 7919 + 5);
  return {
    clients: Array.from({ length: dice.between(2, 4) }, (_, index) => `amqp-client-${index + 1}`),
    faults: dice.some(FAULTS, dice.pick([0.3, 0.6, 1])),
    faultMs: dice.between(3, 8) * 1000,
    faultEvery: dice.pick([400, 1000, 2500]),
    delay: dice.pick([
      [0, 1],
      [1, 8],
      [1, 80],
    ] as const),
    flush: dice.pick([
      [0, 2],
      [1, 20],
      [5, 80],
    ] as const),
  };
}
