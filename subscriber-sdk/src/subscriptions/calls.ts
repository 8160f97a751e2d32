import { aborted, integer, onAbort, paramsKey, type SessionContext, Timer, TrunklineError } from '@trunkline/proto';
import { type Message, separate } from '../message.js';
import { checkCode, checkSignal, type RequestOptions, type SubscribeOptions } from '../options.js';
import type { Subscription } from './subscription.js';

const DEFAULT_TIMEOUT = 30_000;
const MAX_TIMEOUT = 2 ** 31 - 1;

interface CallWaiter {
  resolve(message: Message): void;
  reject(error: TrunklineError): void;
}

interface Call {
  readonly subscription: Subscription;
  readonly waiting: Set<CallWaiter>;
}

type Subscribe = (code: number, options: SubscribeOptions, handler: (message: Message) => void) => Subscription;

/**
 * `client.request`: subscriptions that end with their first final response (rule 10). Identical ones that are under
 * way at the same time are one.
 */
export class Calls {
  private readonly calls = new Map<string, Call>();

  constructor(
    private readonly context: SessionContext,
    private readonly subscribe: Subscribe,
    /** What a request of this code waits for, as far as it is known. */
    private readonly missing: (code: number) => string | undefined,
  ) {}

  get size(): number {
    return this.calls.size;
  }

  /** @param params encoded */
  async request(code: number, params: Uint8Array, options: RequestOptions): Promise<Message> {
    checkCode(code);
    const { timeoutMs = DEFAULT_TIMEOUT, signal } = options;
    const timeout = integer('timeoutMs', timeoutMs, 1, MAX_TIMEOUT);
    checkSignal(signal);
    const key = identity(code, params);
    const call = this.calls.get(key) ?? this.begin(key, code, params);
    return this.wait(key, call, timeout, signal);
  }

  private begin(key: string, code: number, params: Uint8Array): Call {
    const waiting = new Set<CallWaiter>();
    const finish = (settle: (waiter: CallWaiter) => void) => {
      if (this.calls.get(key)?.waiting === waiting) this.calls.delete(key);
      for (const waiter of [...waiting]) settle(waiter);
    };
    // Only the last of those who wait gets the message itself: what one writes into it no other one reads.
    const answer = (message: Message) =>
      finish((waiter) => waiter.resolve(waiting.size > 1 ? separate(message) : message));
    let last: Message | undefined;
    const subscription = this.subscribe(code, { params, start: 'live' }, (message) => {
      last = message;
      if (message.final) answer(message);
    });
    const call: Call = { subscription, waiting };
    this.calls.set(key, call);
    // The `end` event follows a refusal, too, so the `error` event is ignored.
    subscription.on('error', () => {});
    subscription.on('end', ({ code: reason, message, exit, retryable }) => {
      // Whoever sends the output of a command does not know which line is the last, so that none is flagged as final.
      if (last !== undefined && (reason === 'COMPLETED' || (reason === 'EXITED' && exit === 0))) {
        answer(last);
        return;
      }
      const error = new TrunklineError(reason, message, { exit, retryable });
      finish((waiter) => waiter.reject(error));
    });
    return call;
  }

  /** Why a request ran out of time. */
  private reason({ code, state }: Subscription): string {
    const known = this.missing(code);
    if (known !== undefined) return known;
    if (state === 'live' || state === 'stale') return `the provider of ${code} accepted the request and sent none`;
    return code === 0 ? 'the dispatcher has not answered' : `no provider of ${code} has answered`;
  }

  private wait(key: string, call: Call, timeout: number, signal: AbortSignal | undefined): Promise<Message> {
    return new Promise((resolve, reject) => {
      const giveUp = (error: TrunklineError) => {
        waiter.reject(error);
        if (call.waiting.size > 0) return;
        if (this.calls.get(key) === call) this.calls.delete(key);
        call.subscription[Symbol.asyncDispose]();
      };
      const timer = new Timer({
        onTimer: () => {
          const text = `no final response within ${timeout} ms: ${this.reason(call.subscription)}`;
          giveUp(new TrunklineError('TIMEOUT', text, again));
        },
      });
      const done = () => {
        call.waiting.delete(waiter);
        this.context.timers.stop(timer);
        unlisten?.();
      };
      const waiter: CallWaiter = {
        resolve: (message) => {
          done();
          resolve(message);
        },
        reject: (error) => {
          done();
          reject(error);
        },
      };
      call.waiting.add(waiter);
      this.context.timers.start(timer, timeout);
      const unlisten = signal && onAbort(signal, () => giveUp(aborted(signal)));
    });
  }
}

const again = { retryable: true };

/** Rule 1: the code and the exact bytes. */
function identity(code: number, params: Uint8Array): string {
  return `${code}:${paramsKey(params)}`;
}
