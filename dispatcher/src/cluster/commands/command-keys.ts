// Makes a key that the caller supplies hold for the whole cluster (PROTOCOL.md §43.4).
//
// 1. The node holds the command, and writes a claim that succeeds only if the key has none.
// 2. With the claim, the command proceeds in its order of arrival. If it never starts, the claim is released.
// 3. Without it, the command follows the one that has the claim, and ends with its outcome or OUTCOME_UNKNOWN. If
//    that one turns out not to have started, the node replaces its claim. So it does after an unknown outcome
//    if the service is idempotent. At any other service, a marked repeat only follows, and never writes a claim.
import { reportFault, Timer, TrunklineError } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { Ending } from '../../providers/upstream.js';
import { type Command, isUnknown, mayRerun, NO_RECORD, unknownOutcome } from '../../streams/commands/command.js';
import type { ClusterKeys } from '../../streams/commands/commands.js';
import type { Outcome } from '../../streams/commands/outcome-list.js';
import type { Registry } from '../../streams/registry.js';
import type { ClaimEntry, ClaimStore, ClusterOptions } from '../ports.js';
import type { NodeCalls } from '../rpc/node-calls.js';
import { OutcomeCalls } from './outcome-calls.js';
import { type OwnClaim, OwnClaims } from './own-claims.js';
import { StartOrder } from './start-order.js';

/** Maximum number of new claims in flight, so that a burst does not delay the node's lease on the same connection. */
const MAX_CLAIMING = 256;
/**
 * Part of an outage of the store for which commands wait, as a fraction of the lease. It covers the restart of one NATS
 * server. Afterwards they fail at once, so that they do not delay the commands that need no claim.
 */
const PATIENCE = 2 / 5;
/** Delay before a failed request is repeated, in ms. */
const RETRY_MS = 100;

const PLACE_LOST: Ending = {
  code: 'LIMIT_EXCEEDED',
  message: 'the command has not run: it has missed its turn while an earlier attempt with its key was waiting',
  retryable: true,
};

export class CommandKeys implements ClusterKeys {
  readonly claims: OwnClaims;
  private readonly store: ClaimStore;
  private readonly outcomes: OutcomeCalls;
  private readonly order = new StartOrder();
  private readonly claimOf = new Map<Command, OwnClaim>();
  /** The commands that wait for room among the claims in flight, oldest first. */
  private readonly backlog = new Set<Command>();
  private claiming = 0;
  private readonly patience: number;

  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
    calls: NodeCalls,
    { claims: store, node, lease }: ClusterOptions,
  ) {
    this.store = store;
    this.patience = lease * PATIENCE;
    this.claims = new OwnClaims(core, store, node);
    this.outcomes = new OutcomeCalls(registry, calls, this.claims, node);
  }

  get isBusy(): boolean {
    return this.claims.isBusy;
  }

  /** A cluster without commands needs neither the store nor its permissions. */
  openIfNeeded(): void {
    if (this.registry.hasCommands) this.store.open();
  }

  arrived(command: Command): void {
    if (command.attempt.isKeyGenerated) {
      this.order.addIfBehind(command);
      return;
    }
    if (command.mayStart) this.order.add(command);
    else command.hold();
    this.backlog.add(command);
    this.claimNext();
  }

  private claimNext(): void {
    for (const command of this.backlog) {
      if (this.claiming >= MAX_CLAIMING) return;
      this.backlog.delete(command);
      const settled = this.order.has(command) ? this.claim(command) : this.lookUp(command);
      settled.catch((error: unknown) => this.failed(command, error));
    }
  }

  private async claim(command: Command): Promise<void> {
    const { stream } = command;
    const claim = this.claims.add(command.attempt.id);
    this.claimOf.set(command, claim);
    let isClaimed = await this.inFlight(command, () => this.claims.acquire(claim, 0));
    while (!isClaimed && !stream.isClosed) {
      const free = await this.follow(command, await this.read(command), claim);
      if (free === undefined || stream.isClosed) return;
      command.hold();
      isClaimed = await this.retrying(command, () => this.claims.acquire(claim, free));
    }
    if (stream.isClosed) return;
    if (this.order.has(command)) this.order.ready(command);
    else stream.end(PLACE_LOST);
  }

  /** Ends a repeat that must not start with the outcome of its key, if a node has one. */
  private async lookUp(command: Command): Promise<void> {
    const { stream, attempt } = command;
    await this.follow(command, await this.inFlight(command, () => this.store.read(attempt.id)), undefined);
    if (!stream.isClosed) stream.end(unknownOutcome(NO_RECORD));
  }

  /** Makes the first request of a command, which counts towards `MAX_CLAIMING`. */
  private async inFlight<Reply>(command: Command, request: () => Promise<Reply>): Promise<Reply> {
    this.claiming++;
    try {
      return await this.retrying(command, request);
    } finally {
      this.claiming--;
      this.claimNext();
    }
  }

  private read(command: Command): Promise<ClaimEntry | undefined> {
    return this.retrying(command, () => this.store.read(command.attempt.id));
  }

  /** Ends a command whose key is taken. If the key is free after all, returns the revision that a claim must replace. */
  private async follow(
    command: Command,
    found: ClaimEntry | undefined,
    own: OwnClaim | undefined,
  ): Promise<number | undefined> {
    const { stream, attempt } = command;
    let entry = found;
    // The claim is the command's own if the reply to an earlier write was lost.
    while (entry?.claim !== undefined && entry.claim.token !== own?.token && !stream.isClosed) {
      const { claim } = entry;
      command.follow();
      this.order.advance(stream.code);
      const answer = await this.outcomes.ask(claim, command);
      if (stream.isClosed || answer === 'abandoned') break;
      const takesOver = own !== undefined && mayRerun(stream.service, attempt);
      if (answer !== 'unknown' && !(takesOver && isUnknown(answer))) {
        command.replay(answer);
        return undefined;
      }
      // A node forgets a claim as soon as it has released it.
      entry = await this.read(command);
      if (entry?.claim?.token !== claim.token || stream.isClosed) continue;
      if (takesOver) {
        command.rerun();
        break;
      }
      stream.end(unknownOutcome(`node ${claim.node} has accepted its key, and is unavailable or has no record of it`));
    }
    return entry?.revision ?? 0;
  }

  private async retrying<Reply>({ stream }: Command, request: () => Promise<Reply>): Promise<Reply> {
    for (;;) {
      try {
        return await request();
      } catch (error) {
        const isOutage = error instanceof TrunklineError && error.code === 'DISCONNECTED';
        if (!isOutage || this.store.downFor >= this.patience || stream.isClosed) throw error;
        await new Promise((resolve) => this.core.context.timers.start(new Timer({ onTimer: resolve }), RETRY_MS));
        if (stream.isClosed) throw error;
      }
    }
  }

  private failed({ stream }: Command, error: unknown): void {
    if (!(error instanceof TrunklineError)) reportFault(this.core.context.onFault, error);
    const { code, message } = error instanceof TrunklineError ? error : new TrunklineError('DISCONNECTED');
    if (!stream.isClosed) stream.end({ code, message, retryable: true });
  }

  timedOut(command: Command): void {
    if (command.isFollowing) this.order.remove(command);
    // The command ahead may have timed out at the same moment.
    else this.order.advance(command.stream.code);
  }

  closed(command: Command, outcome: Outcome | undefined): void {
    // Whatever has ended this command, such as a reload, may end the next one too, which must not start in between.
    if (this.order.remove(command)) queueMicrotask(() => this.order.advance(command.stream.code));
    if (command.attempt.isKeyGenerated) return;
    this.backlog.delete(command);
    const claim = this.claimOf.get(command);
    this.claimOf.delete(command);
    if (claim !== undefined) this.claims.ended(claim, outcome);
  }

  close(): void {
    this.claims.close();
  }
}
