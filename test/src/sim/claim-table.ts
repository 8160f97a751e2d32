import { TrunklineError } from '@trunkline/proto';
import { CLAIM_LIFETIME, UnwrittenClaimError } from '../../../dispatcher/dist/cluster/commands/own-claims.js';
import type { ClaimEntry, ClaimStore, KeyClaim } from '../../../dispatcher/dist/cluster/ports.js';
import type { SimProcess, SimulatedRuntime } from '../support/simulated-runtime.js';

/** Timeout for a request, in milliseconds. */
export const CLAIM_TIMEOUT = 1000;

/** The claims of command keys, with compare-and-set and expiry, but without latency or faults. */
export class ClaimTable {
  private readonly entries = new Map<string, ClaimEntry & { readonly expiresAt: number }>();
  private revision = 0;
  /** Number of requests so far. */
  requests = 0;

  constructor(private readonly now: () => number) {}

  /** The claims that have neither expired nor been released. */
  get claims(): KeyClaim[] {
    return [...this.entries.keys()].flatMap((id) => this.find(id)?.claim ?? []);
  }

  private find(id: string): ClaimEntry | undefined {
    const entry = this.entries.get(id);
    return entry !== undefined && entry.expiresAt > this.now() ? entry : undefined;
  }

  read(id: string): ClaimEntry | undefined {
    this.requests++;
    return this.find(id);
  }

  write(id: string, claim: KeyClaim | undefined, previous: number): number | undefined {
    if ((this.read(id)?.revision ?? 0) !== previous) return undefined;
    this.entries.set(id, { revision: ++this.revision, claim, expiresAt: this.now() + CLAIM_LIFETIME });
    return this.revision;
  }

  connect(): ClaimStore {
    return {
      downFor: 0,
      open() {},
      read: async (id) => this.read(id),
      write: async (...entry) => this.write(...entry),
    };
  }
}

/** One node's connection to the table. A request and its reply each take time, and either can be lost. */
export class SimClaimStore implements ClaimStore {
  /** Further time that a request takes to reach the table, in milliseconds. It can then arrive after its timeout. */
  lag = 0;
  private downSince: number | undefined = undefined;

  constructor(
    private readonly table: ClaimTable,
    private readonly world: SimulatedRuntime,
    private readonly process: SimProcess,
    private readonly link: { isConnected(): boolean; wait(): number },
  ) {}

  get downFor(): number {
    return this.world.now - (this.downSince ?? this.world.now);
  }

  open(): void {}

  read(id: string): Promise<ClaimEntry | undefined> {
    return this.request(() => this.table.read(id));
  }

  write(id: string, claim: KeyClaim | undefined, previous: number): Promise<number | undefined> {
    return this.request(() => {
      const revision = this.table.write(id, claim, previous);
      this.world.trace(`${this.process.name} ${claim ? 'claims' : 'releases'} ${id}: ${revision ?? 'conflict'}`);
      return revision;
    });
  }

  private async request<Reply>(apply: () => Reply): Promise<Reply> {
    const sentAt = this.world.now;
    try {
      const reply = await this.exchange(apply);
      this.downSince = undefined;
      return reply;
    } catch (error) {
      this.downSince ??= sentAt;
      throw error;
    }
  }

  private exchange<Reply>(apply: () => Reply): Promise<Reply> {
    const { world, process, link } = this;
    const more = { retryable: true };
    if (!link.isConnected()) return Promise.reject(new UnwrittenClaimError('DISCONNECTED', 'no connection', more));
    return new Promise((resolve, reject) => {
      world.later(CLAIM_TIMEOUT, () => reject(new TrunklineError('DISCONNECTED', 'timeout', more)), process);
      world.later(link.wait() + this.lag, () => {
        const reply = apply();
        world.later(link.wait(), () => link.isConnected() && resolve(reply), process);
      });
    });
  }
}
