import { Emitter, type EventMap, type Log, messageOf, TrunklineError } from '@trunkline/proto/internal';

export interface ErrorEvents {
  error: readonly [error: TrunklineError];
}

/**
 * Base class for objects that emit events. A listener that throws or rejects does not interrupt the stream, but causes
 * an `error` event with the code HANDLER_FAILED. An `error` event without a listener is logged.
 */
export abstract class Events<Map extends EventMap<Map> & ErrorEvents> {
  protected readonly log: Log;
  /** Created when the first listener is added, because most subscriptions have only a handler. */
  private emitter: Emitter<Map> | undefined = undefined;
  /** Pending `once` listeners. Undefined until the first is added. */
  private onces: { readonly name: keyof Map; readonly listener: unknown; readonly off: () => void }[] | undefined =
    undefined;

  constructor(log: Log) {
    this.log = log;
  }

  /** Adds an event listener and returns a function that removes it. */
  on<Name extends keyof Map>(name: Name, listener: (...args: Map[Name]) => unknown): () => void {
    this.emitter ??= new Emitter<Map>((error, failed) => this.failed(error, String(failed)));
    return this.emitter.on(name, listener);
  }

  /** Adds a listener for the next occurrence of an event only, and returns a function that removes it. */
  once<Name extends keyof Map>(name: Name, listener: (...args: Map[Name]) => unknown): () => void {
    const stop = this.on(name, (...args: Map[Name]) => {
      off();
      return listener(...args);
    });
    const off = () => {
      stop();
      this.onces = this.onces?.filter((entry) => entry.off !== off);
    };
    this.onces = [...(this.onces ?? []), { name, listener, off }];
    return off;
  }

  /** Removes a listener that was added with `on` or `once`. */
  off<Name extends keyof Map>(name: Name, listener: (...args: Map[Name]) => unknown): void {
    const waiting = this.onces?.find((entry) => entry.name === name && entry.listener === listener);
    if (waiting !== undefined) waiting.off();
    else this.emitter?.off(name, listener);
  }

  protected hasListener(name: keyof Map): boolean {
    return this.emitter?.has(name) ?? false;
  }

  /** Emits an event. Returns false if the event has no listener. */
  protected emit<Name extends keyof Map>(name: Name, ...args: Map[Name]): boolean {
    return this.emitter?.emit(name, ...args) ?? false;
  }

  /** Emits an event and returns a promise for its asynchronous listeners, or undefined if there are none. */
  protected settle<Name extends keyof Map>(name: Name, ...args: Map[Name]): Promise<unknown> | undefined {
    return this.emitter?.settle(name, ...args);
  }

  protected failed(error: unknown, what: string): void {
    const failure = handlerFailure(error, what);
    if (what === 'error') this.log.error({ error: failure.message }, 'listener failed');
    else this.report(failure);
  }

  protected report(error: TrunklineError): void {
    const emit = this.emit as (name: 'error', error: TrunklineError) => boolean;
    if (!emit.call(this, 'error', error)) {
      this.log.error({ code: error.code, error: error.message }, 'unhandled error event');
    }
  }
}

/** Wraps a handler's exception as HANDLER_FAILED. An error from decoding the message keeps its own code. */
function handlerFailure(error: unknown, what: string): TrunklineError {
  const unreadable =
    error instanceof TrunklineError && (error.code === 'META_INVALID' || error.code === 'BODY_INVALID');
  if (what === 'message' && unreadable) return error;
  return TrunklineError.ofCall('HANDLER_FAILED', `${what} handler failed: ${messageOf(error)}`, { cause: error });
}
