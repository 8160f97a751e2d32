import { silentLog } from '@trunkline/proto/internal';
import { NatsConnection } from '../../../dispatcher/dist/cluster/nats/connection.js';
import { NatsLeaseStore } from '../../../dispatcher/dist/cluster/nats/lease-store.js';
import type { Lease, LeaseEvents } from '../../../dispatcher/dist/cluster/ports.js';
import type { NatsServer } from '../support/nats-server.js';

export const leaseOf = (node: string, more: Partial<Lease> = {}): Lease => ({
  node,
  incarnation: 'first',
  duration: 10_000,
  acted: 0,
  term: 0,
  share: 8,
  history: 'x',
  codes: [1, 1, 1000, 1999],
  addresses: [`nats:${node}`],
  key: 'secret',
  silent: [],
  table: 'abc',
  access: 'abc',
  queues: 'abc',
  sources: '',
  amqp: false,
  finishing: [],
  runners: [],
  barriers: [],
  buffers: [],
  version: '2.0.0',
  ...more,
});

/**
 * A lease store client that records its events: `a@5` for a lease at a revision, `-a@6` for a removal, `complete` and
 * `reset`.
 */
export class TestMember implements LeaseEvents, AsyncDisposable {
  readonly connection: NatsConnection;
  readonly members: NatsLeaseStore;
  readonly events: string[] = [];
  readonly leases = new Map<string, { readonly revision: number; readonly lease: Lease }>();
  readonly absent = new Set<string>();
  complete = 0;
  resets = 0;
  isConnected = false;
  hasLostLeases = false;

  constructor(
    server: NatsServer | string,
    readonly node: string,
    { replicas, ...more }: { replicas?: number; domain?: string; lease?: number } = {},
  ) {
    const url = typeof server === 'string' ? server : server.url;
    this.connection = new NatsConnection({ servers: [url], ...more }, 'test', node, silentLog);
    const bucket = replicas === undefined ? ({ replicas: 1, hasDefaultReplicas: true } as const) : { replicas };
    this.members = new NatsLeaseStore(this.connection, bucket, silentLog);
    this.members.open(this);
  }

  onLease(node: string, revision: number, lease: Lease | undefined): void {
    this.events.push(`${lease === undefined ? '-' : ''}${node}@${revision}`);
    if (lease === undefined) this.leases.delete(node);
    else this.leases.set(node, { revision, lease });
  }

  onComplete(hasLostLeases = false): void {
    this.hasLostLeases = hasLostLeases;
    this.complete++;
    this.events.push('complete');
  }

  onReset(): void {
    this.resets++;
    this.leases.clear();
    this.events.push('reset');
  }

  onDisconnected(): void {
    this.isConnected = false;
  }

  onConnected(): void {
    this.isConnected = true;
  }

  onAbsent(node: string): void {
    this.absent.add(node);
  }

  /** Writes this node's lease, conditional on the last revision that the node has seen. */
  write(more: Partial<Lease> = {}): Promise<number> {
    return this.members.write(leaseOf(this.node, more), this.leases.get(this.node)?.revision ?? 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.members.close();
    await this.connection.close();
  }
}
