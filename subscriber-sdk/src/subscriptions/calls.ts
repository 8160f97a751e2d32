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
  /** The reason of the last status event, which explains a timeout. */
  staleReason: string;
}

type Subscribe = (code: number, options: SubscribeOptions, handler: (message: Message) => void) => Subscription;

/**
 * Implements `client.request` as a subscription that ends with its first final response (rule 10). Concurrent identical
 * requests share one subscription.
 */
export class Calls {
  private readonly calls = new Map<string, Call>();

  constructor(
    private readonly context: SessionContext,
    private readonly subscribe: Subscribe,
    /** Returns the reason why requests for a service code are pending, if known. */
    private readonly missing: (code: number) => string | undefined,
  ) {}

  get size(): number {
    return this.calls.size;
  }

  /** @param params The params, already encoded. */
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
    // When several callers share one request, all except the last get a copy of the response, so that no caller can
    // modify another's body.
    const answer = (message: Message) =>
      finish((waiter) => waiter.resolve(waiting.size > 1 ? separate(message) : message));
    let last: Message | undefined;
    const subscription = this.subscribe(code, { params, start: 'live' }, (message) => {
      last = message;
      if (message.final) answer(message);
    });
    const call: Call = { subscription, waiting, staleReason: '' };
    subscription.on('status', ({ reason }) => {
      call.staleReason = reason;
    });
    this.calls.set(key, call);
    // Ignore `error` events. A refused request also emits `end`, whose listener rejects the callers.
    subscription.on('error', () => {});
    subscription.on('end', ({ code: reason, message, exit, retryable }) => {
      // If the stream ends successfully without a final response, use the last response as the result. A provider that
      // streams a command's output cannot know in advance which line is the last.
      if (last !== undefined && (reason === 'COMPLETED' || (reason === 'EXITED' && exit === 0))) {
        answer(last);
        return;
      }
      const error = new TrunklineError(reason, message, { exit, retryable });
      finish((waiter) => waiter.reject(error));
    });
    return call;
  }

  /** Explains why a request timed out. */
  private reason({ subscription: { code, state }, staleReason }: Call): string {
    const known = this.missing(code);
    if (known !== undefined) return known;
    if (state === 'stale') return `the stream of service ${code} is stale${staleReason && `: ${staleReason}`}`;
    if (state === 'live') return `the provider of service ${code} accepted the request but sent no final response`;
    return code === 0 ? 'the dispatcher has not replied' : `no provider of service ${code} has replied`;
  }

  private wait(key: string, call: Call, timeout: number, signal: AbortSignal | undefined): Promise<Message> {
    return new Promise((resolve, reject) => {
      const cancel = (error: TrunklineError) => {
        waiter.reject(error);
        if (call.waiting.size > 0) return;
        if (this.calls.get(key) === call) this.calls.delete(key);
        call.subscription[Symbol.asyncDispose]();
      };
      const timer = new Timer({
        onTimer: () => {
          const text = `no final response within ${timeout} ms: ${this.reason(call)}`;
          cancel(new TrunklineError('TIMEOUT', text, RETRYABLE));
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
      const unlisten = signal && onAbort(signal, () => cancel(aborted(signal)));
    });
  }
}

const RETRYABLE = { retryable: true };

/** Returns the deduplication key of a request: its service code and exact params bytes (rule 1). */
function identity(code: number, params: Uint8Array): string {
  return `${code}:${paramsKey(params)}`;
}
