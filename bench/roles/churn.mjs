// Generates subscriber churn by opening and closing connections and subscriptions continuously.
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '@trunkline/subscriber';

const STAY_MS = 20;

let subscribed = 0;

/** Repeatedly opens and closes a connection with `count` subscriptions, each with a different filter. */
export function startChurn({ url, code, count }) {
  void churnForever(url, code, count).catch((error) => {
    console.error(error);
    process.exit(1);
  });
}

async function churnForever(url, code, count) {
  for (;;) {
    const client = await connect(url);
    const subscriptions = Array.from({ length: count }, (_, index) =>
      client.subscribe(code, { overflow: 'dropOldest', filter: `key == "${subscribed + index}"` }, () => {}),
    );
    await Promise.all(subscriptions.map((subscription) => subscription.accepted()));
    await pause(STAY_MS);
    // Unsubscribe half explicitly. The other half end when the connection closes.
    await Promise.all(subscriptions.slice(0, count / 2).map((subscription) => subscription.unsubscribe()));
    await client.close();
    subscribed += count;
  }
}

export function subscriptionCount() {
  return subscribed;
}
