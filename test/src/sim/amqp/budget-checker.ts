import type { Broker } from '../../../../dispatcher/dist/amqp/broker/broker.js';
import { EMPTY_TABLE } from '../../../../dispatcher/dist/amqp/codec/table.js';
import { type SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import type { SimBroker } from './broker-process.js';
import { WORK } from './scenario.js';

const LIMIT = 16_384;
/** The most that one admitted batch of messages can add beyond the limit, in bytes. */
const ONE_BATCH = 8192;
const STALLED = ['stalled-1', 'stalled-2'];
const PURGE_EVERY = 1500;
const OPERATOR = { name: 'operator', connection: undefined, allows: () => true };

/**
 * Runs the broker with a tiny memory limit and copies all traffic to in-memory queues without consumers, which an operator
 * purges periodically. Checks that the queues stay within the limit and that the memory accounts are right.
 */
export class BudgetChecker {
  private broker: Broker | undefined;

  constructor(
    private readonly world: SimulatedRuntime,
    private readonly process: SimBroker,
  ) {}

  /** Called after each step of the broker process. */
  brokerStep(): void {
    const { broker } = this.process;
    if (broker === undefined) return;
    if (broker !== this.broker) this.prepare(broker);
    const { queues, publishing } = broker.queues.memory;
    const { bytes } = broker.vhosts.get('/')!.queues.get(STALLED[0]!)!.levels[0]!.queue;
    if (queues.bytes < bytes) this.fail(`a queue holds ${bytes} bytes, but only ${queues.bytes} are accounted`);
    const used = queues.bytes + publishing.bytes;
    if (used > LIMIT + ONE_BATCH) this.fail(`queues use ${used} bytes with a limit of ${LIMIT}`);
  }

  private prepare(broker: Broker): void {
    this.broker = broker;
    broker.queues.memory.setLimit(LIMIT);
    const host = broker.vhosts.get('/')!;
    const terms = { autoDelete: false, arguments: EMPTY_TABLE };
    host.declareExchange({ ...terms, name: WORK, type: 'topic', durable: true, internal: false }, OPERATOR);
    const stalled = STALLED.map((name) => {
      const queue = host.declareQueue({ ...terms, name, durable: false, exclusive: false }, OPERATOR);
      host.bind('queue', { source: WORK, destination: name, routingKey: '#', arguments: EMPTY_TABLE }, OPERATOR);
      return queue;
    });
    const purge = () => {
      for (const queue of stalled) queue.purge();
      this.world.later(PURGE_EVERY, purge, this.process.process);
    };
    purge();
  }

  /** Checks that no memory is accounted once all queues are empty and all clients have left. */
  checkReleased(): void {
    const { accounts, alarm } = this.broker!.queues.memory.usage();
    const left = Object.values(accounts).some((bytes) => bytes !== 0);
    if (alarm || left) this.fail(`memory is still accounted at the end: ${JSON.stringify(accounts)}`);
  }

  private fail(text: string): void {
    this.world.fail(new Violation('memory budget', 'AMQP', text));
  }
}
