import { handlerFailure, isFinalRefusal } from './handler-failure.js';
import type { ProviderSubscription } from './provider-subscription.js';
import type { Subscription } from './subscription.js';
import { TableTooLarge } from './table-rows.js';

/** Ends a subscription after an exception of its handler. The dispatcher calls the handler again, except after a refusal. */
export function retryUnlessRefused(given: Subscription, error: unknown): void {
  const subscription = given as ProviderSubscription;
  if (subscription.over) {
    subscription.failed(error);
    return;
  }
  const { sent, reported, isRefusal } = handlerFailure(error, subscription.code);
  const { code, message } = sent;
  const isFinal = isFinalRefusal(sent);
  const retryable = !isFinal && !(reported instanceof TableTooLarge);
  if (!isFinal || !isRefusal) subscription.peer.report(reported);
  // This accepts the request. It also declares a table, which makes the dispatcher retry without the option `retry`.
  if (retryable) subscription.stale(message);
  if (subscription.accepted) subscription.end({ code, message, retryable });
  else subscription.refuse(code, message);
}
