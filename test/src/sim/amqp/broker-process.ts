import type { Socket } from 'node:net';
import { Queues } from '@trunkline/dispatcher/internal';
import { type Log, silentLog } from '@trunkline/proto/internal';
import { Broker } from '../../../../dispatcher/dist/amqp/broker/broker.js';
import { toNative } from '../../../../dispatcher/dist/amqp/broker/format/native-form.js';
import { AmqpConnection } from '../../../../dispatcher/dist/amqp/connection/connection.js';
import type { AmqpSettings } from '../../../../dispatcher/dist/amqp/connection/connection-settings.js';
import { openLogins } from '../../support/amqp-logins.js';
import { SimProcess, type SimulatedRuntime } from '../../support/simulated-runtime.js';
import type { SimulatedDisk } from '../../support/simulated-store.js';
import { SimTcp, type TcpTap } from './tcp.js';

const DATE = 1_700_000_000_000;

/** The simulated broker process, across all its restarts. */
export class SimBroker {
  process: SimProcess | undefined;
  broker: Broker | undefined;
  queues: Queues | undefined;
  readonly connections = new Set<AmqpConnection>();
  private settings: AmqpSettings | undefined;
  private readonly sockets = new Set<SimTcp>();

  constructor(
    private readonly world: SimulatedRuntime,
    private readonly disk: SimulatedDisk,
    private readonly died: () => void,
  ) {}

  /** Whether the broker accepts connections. */
  get alive(): boolean {
    return this.process?.alive === true && this.broker !== undefined;
  }

  start(): void {
    const { world } = this;
    world.trace('start broker');
    const process = new SimProcess(world, 'broker', {});
    this.process = process;
    const { context, timers } = process;
    const { clock, flusher, random } = context;
    const date = () => DATE + world.now;
    const log: Log = {
      ...silentLog,
      error: (fields, message) => world.fail(new Error(`${message}: ${JSON.stringify(fields)}`)),
    };
    const compile = () => {
      throw new Error('AMQP consumers do not use filters');
    };
    const store = this.disk.attach();
    const queues = new Queues({
      clock,
      timers,
      flusher,
      log,
      store,
      date,
      uptime: undefined,
      compile,
      readNative: toNative,
    });
    const open = async () => {
      await queues.open();
      if (!process.alive) return;
      queues.configure([]);
      const broker = new Broker({ queues, random, log, date, codes: { from: 1000, to: 1999 } });
      broker.open();
      this.queues = queues;
      this.broker = broker;
      this.settings = { broker, log, version: '0', maxMessage: 1_000_000, ...openLogins(context, date) };
    };
    open().catch((error) => world.fail(error));
  }

  accept(client: SimProcess, delay: readonly [number, number], tap: TcpTap): SimTcp {
    const tcp = new SimTcp(this.world, client, this.process!, tap, delay);
    this.sockets.add(tcp);
    const socket = tcp.socket as unknown as Socket;
    const connection = new AmqpConnection(socket, client.name, this.settings!, '', () => {
      this.connections.delete(connection);
      this.sockets.delete(tcp);
    });
    this.connections.add(connection);
    return tcp;
  }

  /** Simulates kill -9. */
  crash(): void {
    if (!this.alive) return;
    this.world.trace('crash broker');
    this.process!.kill();
    this.disk.crash();
    this.broker = undefined;
    for (const tcp of this.sockets) tcp.end();
    this.sockets.clear();
    this.connections.clear();
    this.died();
  }
}
