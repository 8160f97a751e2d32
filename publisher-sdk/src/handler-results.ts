// Sends what a handler returns or yields. Unlike `respond`, this code waits for credit, so it needs no buffer.

import { EMPTY_META } from '@trunkline/proto/internal';
import type { ProviderSubscription } from './provider-subscription.js';
import { isResponse } from './response.js';
import type { Values } from './returned-values.js';
import type { RespondOptions } from './subscription.js';

const FINAL: RespondOptions = Object.freeze({ final: true });

/** @internal Sends each value of a generator, and asks for the next one only after that. */
export async function sendValues(subscription: ProviderSubscription, values: Values): Promise<void> {
  const { iterator } = values;
  try {
    const first = iterator.next();
    // Accept the request when the generator first waits, so that an exception before that refuses it.
    Promise.resolve()
      .then(() => {})
      .then(() => subscription.accept());
    let step = await first;
    for (; step.done !== true; step = await iterator.next()) {
      while (!sendValue(subscription, step.value)) await subscription.credit();
      if (subscription.over) return;
    }
    subscription.generatorDone();
    if (step.value === undefined) subscription.end();
    else sendResult(subscription, step.value);
  } catch (error) {
    // Destroying a stream rejects its pending read.
    if (!(subscription.over && values.isStream)) subscription.failed(error);
  }
}

function sendValue(subscription: ProviderSubscription, value: unknown): boolean {
  return isResponse(value)
    ? subscription.send(value.body, value.options, false)
    : subscription.send(value, EMPTY_META, false);
}

/** @internal Sends the handler's return value as the final response, waiting for credit if necessary. */
export function sendResult(subscription: ProviderSubscription, value: unknown): void {
  try {
    const isSent = isResponse(value)
      ? subscription.send(value.body, { ...value.options, ...FINAL }, false)
      : subscription.send(value, FINAL, false);
    if (isSent || subscription.over) return;
  } catch (error) {
    subscription.failed(error);
    return;
  }
  subscription.credit().then(
    () => sendResult(subscription, value),
    () => {},
  );
}
