import { TrunklineError } from '@trunkline/proto';
import { Provider } from '@trunkline/publisher/core';
import { Client, type CommandOptions } from '@trunkline/subscriber/core';
import type { SimClaimStore } from '../../sim/claim-table.js';
import { ClusterSimulation } from '../../sim/cluster.js';
import { CODE, type Result, SERVICE, send } from './shop.js';

export const KEY = { execution: 'order-7', params: 'boots' };

/** Three nodes, each with a client. Each order takes `duration` ms. */
export class Shops extends ClusterSimulation {
  readonly started: unknown[] = [];
  duration = 100;
  private readonly clients = new Map<string, Client>();

  static async open(options: object = {}, served = ['a', 'b', 'c']): Promise<Shops> {
    const shops = new Shops(1, { requests: 1, alone: 'keep', services: [{ ...SERVICE, ...options }] });
    shops.world.drainsMicrotasks = true;
    await shops.converge();
    for (const node of served) shops.serve(node);
    for (const node of shops.nodes.keys()) shops.clients.set(node, new Client(shops.dial(node)));
    await shops.wait(500);
    return shops;
  }

  serve(node: string): void {
    const provider = new Provider();
    provider.on('error', () => {});
    provider.attach(this.dial(node));
    provider.provideCall(CODE, async ({ params }) => {
      const number = this.started.push(params);
      await new Promise<void>((resolve) => this.world.later(this.duration, resolve));
      if (params === 'nothing') throw new TrunklineError('REFUSED', 'sold out');
      return `order ${number}`;
    });
  }

  wait(ms: number): Promise<void> {
    return this.world.run(this.world.now + ms);
  }

  send(node: string, options: CommandOptions = KEY): Result {
    return send(this.clients.get(node)!, options);
  }

  async order(node: string, options: CommandOptions = KEY): Promise<Result> {
    const result = this.send(node, options);
    await this.world.until(40_000, 10, () => result.text !== 'pending');
    return result;
  }

  storeOf(node: string): SimClaimStore {
    return this.log.connectionOf(node).claims;
  }

  crash(node: string): void {
    const { process } = this.nodes.get(node)!;
    for (const wire of [...this.network.wires])
      if (wire.dialler === process || wire.acceptor === process) this.network.break(wire, 1);
    process.kill();
  }
}
