import {
  joinBytes,
  keyBytes,
  knownCode,
  paramsKey,
  readU32,
  Timer,
  TrunklineError,
  writeU32,
} from '@trunkline/proto/internal';
import { sleep, withDeadline } from '../../core/waiting.js';
import {
  notPushed,
  OFFER_INTERVAL,
  type PushedEvent,
  type PushOutcome,
  type PushRouter,
  type Receipt,
} from '../../protocol/pushes.js';
import type { ClusterHost } from '../cluster-node.js';
import type { LinkSenders } from '../rpc/link-senders.js';
import { UnreceivedCallError } from '../rpc/node-call-client.js';
import type { CallKind, NodeCalls } from '../rpc/node-calls.js';
import type { Pauses } from './pauses.js';
import type { StreamRouter } from './stream-router.js';

type Answer = Receipt | 'unowned' | { readonly code: string; readonly message: string; readonly retryable: boolean };

/** A post's first attempt, after which the events that were not taken are offered again. */
interface Attempt {
  readonly node: string;
  readonly ended: Promise<unknown>;
}

/** The kind of call tells the owner whether the sending node has set the param `user` itself. */
const callKindOf = (perUser: PushedEvent['perUser']) => (perUser ? 'pushPerUser' : 'push');

const isDisconnection = (outcome: PushOutcome) => outcome instanceof TrunklineError && outcome.code === 'DISCONNECTED';

const wasPaused = (node: string): TrunklineError =>
  new TrunklineError(
    'NOT_PROVIDED',
    `node ${node} was paused, and the event may have waited there beyond its timeout, so it was not delivered: retry`,
    { retryable: true },
  );

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Forwards posted events to the owners of their streams, and takes those of other nodes. */
export class RemotePushes implements PushRouter {
  /**
   * The end of the turn of the last post that waits for each stream, so that an older value never replaces a newer one.
   * Resolves with true if the owner was taking events.
   */
  private readonly held = new Map<string, Promise<boolean>>();
  /** The latest unanswered attempt at another node for each stream. */
  private readonly attempts = new Map<string, Attempt>();
  private awaitedCalls = 0;

  constructor(
    private readonly host: Pick<ClusterHost, 'core' | 'registry' | 'pushes'>,
    private readonly router: StreamRouter,
    private readonly calls: NodeCalls,
    private readonly senders: LinkSenders,
    private readonly pauses: Pauses,
  ) {
    for (const perUser of [undefined, true] as const)
      calls.serve(callKindOf(perUser), async (request) =>
        encoder.encode(JSON.stringify(await this.receive(request, perUser))),
      );
  }

  get isBusy(): boolean {
    return this.awaitedCalls > 0;
  }

  get arrivedAt(): number {
    return this.pauses.arrivedAt;
  }

  async push(code: number, events: readonly PushedEvent[], timeout: number): Promise<PushOutcome[]> {
    const { core } = this.host;
    const deadline = core.now() + timeout;
    const outcomes = events.map((): PushOutcome => 'unowned');
    const sendTo = async ([node, indexes]: [string, number[]]) => {
      const own = indexes.map((index) => events[index]!);
      const results = await this.send(node, code, own, deadline);
      for (const [at, index] of indexes.entries()) outcomes[index] = results[at]!;
    };
    const keyOf = ({ params }: PushedEvent) => `${code} ${params}`;
    const group = (mustWait?: (event: PushedEvent) => boolean) => {
      const byOwner = new Map<string, number[]>();
      for (const [index, event] of events.entries()) {
        const isDue = outcomes[index] === 'unowned' && !mustWait?.(event);
        const owner = isDue ? this.router.ownerOf(code, event.params) : undefined;
        if (owner !== undefined && byOwner.get(owner)?.push(index) === undefined) byOwner.set(owner, [index]);
      }
      return [...byOwner];
    };
    const keys = events.map(keyOf);
    // The events of an attempt at a former owner may come back, and must not be overtaken.
    const earlier = keys.flatMap((key, index) => {
      const attempt = this.attempts.get(key);
      if (attempt === undefined) return [];
      return this.held.has(key) || attempt.node !== this.router.ownerOf(code, events[index]!.params)
        ? attempt.ended
        : [];
    });
    if (earlier.length > 0 && !(await this.endInTime(earlier, deadline))) return outcomes;
    const attempt = async (groups: [string, number[]][]) => {
      const ended = Promise.all(groups.map(sendTo));
      for (const [node, indexes] of groups) {
        if (node !== this.router.self) for (const index of indexes) this.attempts.set(keys[index]!, { node, ended });
      }
      try {
        await ended;
      } finally {
        for (const key of keys) if (this.attempts.get(key)?.ended === ended) this.attempts.delete(key);
      }
    };
    let next: Promise<void> | undefined = attempt(group((event) => this.held.has(keyOf(event))));
    let followsAt = Number.NEGATIVE_INFINITY;
    while (next !== undefined) {
      await next;
      next = undefined;
      const waiting = keys.filter((_, index) => outcomes[index] === 'unowned');
      if (waiting.length === 0) break;
      await this.inTurn(waiting, deadline, async (isTaking) => {
        // If each held post awaited its answer, a stream with more than one post per round trip would never catch up.
        if (isTaking && core.now() >= followsAt) {
          followsAt = core.now() + OFFER_INTERVAL;
          next = attempt(group());
          return true;
        }
        for (; ; await sleep(core.context.timers, OFFER_INTERVAL)) {
          await Promise.all(group().map(sendTo));
          if (!outcomes.includes('unowned')) return !outcomes.some(isDisconnection);
          if (core.stopping || core.now() + OFFER_INTERVAL >= deadline) return false;
        }
      });
    }
    return outcomes;
  }

  async offer(code: number, events: readonly PushedEvent[], deadline: number): Promise<PushOutcome[]> {
    const owner = this.router.ownerOf(code, events[0]!.params);
    return owner === undefined ? events.map(() => 'unowned') : this.send(owner, code, events, deadline);
  }

  private endInTime(attempts: readonly Promise<unknown>[], deadline: number): Promise<boolean> {
    const { core } = this.host;
    return withDeadline(
      core.context.timers,
      Math.max(0, deadline - core.now()),
      () => Promise.allSettled(new Set(attempts)).then(() => true),
      () => new TrunklineError('TIMEOUT'),
    ).catch(() => false);
  }

  /**
   * Runs a task after the earlier posts that wait for the same streams, unless these outlast the deadline. Its argument
   * and its result say whether the owners are taking events.
   */
  private inTurn(
    keys: readonly string[],
    deadline: number,
    task: (isTaking: boolean) => Promise<boolean>,
  ): Promise<void> {
    const {
      held,
      host: { core },
    } = this;
    return new Promise((resolve, reject) => {
      const timer = new Timer({ onTimer: () => resolve() });
      core.context.timers.start(timer, Math.max(0, deadline - core.now()));
      const turn: Promise<boolean> = Promise.all(new Set(keys.map((key) => held.get(key)))).then(async (earlier) => {
        let isTaking = earlier.every((each) => each === true);
        if (timer.active) {
          core.context.timers.stop(timer);
          const running = task(isTaking);
          running.then(() => resolve(), reject);
          isTaking = await running.catch(() => false);
        }
        for (const key of keys) if (held.get(key) === turn) held.delete(key);
        return isTaking;
      });
      for (const key of keys) held.set(key, turn);
    });
  }

  private async send(
    node: string,
    code: number,
    events: readonly PushedEvent[],
    deadline: number,
  ): Promise<PushOutcome[]> {
    if (this.pauses.hasMissed(deadline)) return Array(events.length).fill(wasPaused(this.router.self));
    if (node === this.router.self) return this.accept(code, events, deadline);
    if (this.router.routeTo(node) === undefined || this.host.core.now() >= deadline) return events.map(() => 'unowned');
    const { perUser } = events[0]!;
    this.awaitedCalls++;
    try {
      const refusal = this.senders.refusal(node, { code, bytes: 0, isOrdered: true }, events.length);
      if (refusal !== undefined) throw refusal;
      const timeout = Math.ceil(deadline - this.host.core.now());
      const reply = await this.call(node, code, callKindOf(perUser), encodeEvents(code, timeout, events), deadline);
      const answers: Answer[] = JSON.parse(decoder.decode(reply));
      return answers.map((answer) =>
        answer !== 'unowned' && 'code' in answer
          ? new TrunklineError(knownCode(answer.code, 'REFUSED'), answer.message, { retryable: answer.retryable })
          : answer,
      );
    } catch (error) {
      if (!(error instanceof TrunklineError)) throw error;
      const failure =
        error instanceof UnreceivedCallError ? 'unowned' : explained(error, node, perUser ? 'perUser' : 'push');
      return events.map(() => failure);
    } finally {
      this.awaitedCalls--;
    }
  }

  /** Posts wait while NATS is silent, because another node may already own their streams. */
  private accept(
    code: number,
    events: readonly PushedEvent[],
    deadline: number,
  ): PushOutcome[] | Promise<PushOutcome[]> {
    if (this.router.membership.isUnheard) return events.map(() => 'unowned');
    return this.host.pushes.acceptAll(code, events, deadline);
  }

  private call(
    node: string,
    service: number,
    kind: CallKind,
    request: Uint8Array,
    deadline: number,
  ): Promise<Uint8Array> {
    const { core } = this.host;
    // No closure may refer to `request`, or the backlog would hold each event twice.
    const { answer, withdraw } = this.calls.callInTurn(node, kind, request, service);
    return withDeadline(
      core.context.timers,
      Math.max(0, deadline - core.now()),
      () => answer,
      () => (withdraw() ? this.expired(node, service) : new TrunklineError('TIMEOUT')),
    );
  }

  private expired(node: string, code: number): TrunklineError {
    const cause = `the link to node ${node} was full until the timeout`;
    this.host.core.failures.note('limit', cause, code);
    return new TrunklineError('LIMIT_EXCEEDED', `${cause}; nothing was sent: retry later`, { retryable: true });
  }

  private async receive(request: Uint8Array, perUser: PushedEvent['perUser']): Promise<Answer[]> {
    const { registry } = this.host;
    const code = readU32(request, 0);
    if (!registry.service(code)?.definition.push) {
      const { message } = notPushed(code, ` on node ${this.router.self}, which owns the stream`);
      throw new TrunklineError('NOT_PROVIDED', message, { retryable: true });
    }
    const events: PushedEvent[] = [];
    for (let at = 8; at < request.length;) {
      const start = at + 4 + readU32(request, at);
      const params = paramsKey(request.subarray(at + 4, start));
      at = start + readU32(request, start);
      events.push({ params, message: request.subarray(start, at), perUser });
    }
    const deadline = this.pauses.arrivedAt + readU32(request, 4);
    // A node that still waits for the answer offers the events again.
    if (this.pauses.hasMissed(deadline)) return events.map(() => 'unowned');
    const outcomes = await this.accept(code, events, deadline);
    return outcomes.map((outcome) =>
      outcome instanceof TrunklineError
        ? { code: outcome.code, message: outcome.message, retryable: outcome.retryable }
        : outcome,
    );
  }
}

function encodeEvents(code: number, timeout: number, events: readonly PushedEvent[]): Uint8Array {
  const parts = events.flatMap(({ params, message }) => [u32(params.length), keyBytes(params), message]);
  return joinBytes([u32(code), u32(timeout), ...parts]);
}

function u32(value: number): Uint8Array {
  const bytes = new Uint8Array(4);
  writeU32(bytes, 0, value);
  return bytes;
}

function explained(error: TrunklineError, node: string, option: string): TrunklineError {
  const owner = `node ${node}, which owns the stream,`;
  if (error.code === 'UNKNOWN_SERVICE')
    return new TrunklineError('NOT_PROVIDED', `${owner} does not support "${option}": upgrade it`, { retryable: true });
  if (error.code !== 'TIMEOUT' && error.code !== 'DISCONNECTED') return error;
  const message = `${owner} has not answered; the event may have been delivered`;
  return new TrunklineError(error.code, message, { retryable: true });
}
