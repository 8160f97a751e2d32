import { type Handler, type RespondOptions, response, type Subscription } from '@trunkline/publisher/core';
import { retryUnlessRefused, valuesOf } from '@trunkline/publisher/internal';
import { asJson, hidden, parseBody } from './bodies.js';
import { checkedHandler, ParsedRequest, type Report } from './requests.js';
import type { Service } from './service.js';
import { isPromise, then } from './validation.js';

const fail = (subscription: Subscription, error: unknown) => retryUnlessRefused(subscription, hidden(error));

class Stream extends ParsedRequest<Subscription> {
  readonly #service: Service;
  readonly #subscription: Subscription;

  constructor(service: Service, subscription: Subscription, params: unknown, user: string | undefined) {
    super(subscription, params, user);
    this.#service = service;
    this.#subscription = subscription;
  }

  /** Never throws, because an exception in a timer or listener would end the process. */
  readonly respond = (body: unknown, options?: RespondOptions): boolean => {
    const subscription = this.#subscription;
    try {
      return !subscription.over && subscription.respond(asJson(parseBody(this.#service, body)), options);
    } catch (error) {
      fail(subscription, error);
      return false;
    }
  };

  get drained(): Subscription['drained'] {
    return this.#subscription.drained;
  }

  get end(): Subscription['end'] {
    return this.#subscription.end;
  }

  get stale(): Subscription['stale'] {
    return this.#subscription.stale;
  }

  get live(): Subscription['live'] {
    return this.#subscription.live;
  }

  get gap(): Subscription['gap'] {
    return this.#subscription.gap;
  }
}

const DONE = { done: true, value: undefined } as const;

/** Converts a handler's result for the plain SDK, so that nothing is sent without being parsed. */
function resultOf(service: Service, subscription: Subscription, result: unknown): unknown {
  if (typeof result === 'function') return result;
  if (result === undefined || typeof result === 'boolean') return undefined;
  const send = (body: unknown) => response(asJson(parseBody(service, body)), {});
  const values = valuesOf(result);
  if (values === undefined) return send(result);
  // A generator around the values could not close a stream that is waiting for data.
  const iterator = {
    async next() {
      try {
        const { done, value } = await values.iterator.next();
        return done && value === undefined ? DONE : { done, value: send(value) };
      } catch (error) {
        if (!(subscription.over && values.isStream)) fail(subscription, error);
        return DONE;
      }
    },
    return: values.close,
  };
  return { [Symbol.asyncIterator]: () => iterator };
}

export function streamHandler(service: Service, report: Report, handler: (stream: Stream) => unknown): Handler {
  const checked = checkedHandler<Subscription>(service, report, (subscription, params, user) =>
    then(handler(new Stream(service, subscription, params, user)), (result) => resultOf(service, subscription, result)),
  );
  return retried(checked);
}

/** Makes the dispatcher call a handler again after an exception, unless it is a refusal. */
export function retried(checked: (subscription: Subscription) => unknown): Handler {
  return (subscription) => {
    try {
      const result = checked(subscription);
      return isPromise(result) ? result.then(undefined, (error) => retryUnlessRefused(subscription, error)) : result;
    } catch (error) {
      return retryUnlessRefused(subscription, error);
    }
  };
}
