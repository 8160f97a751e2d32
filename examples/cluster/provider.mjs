// Provides service 1001 and logs every upstream subscription: `node examples/cluster/provider.mjs [ADDRESS]`.
import { bind } from '@trunkline/publisher';

const [address = 'tcp://127.0.0.1:7501'] = process.argv.slice(2);
const provider = await bind(address);
console.log(`provider at ${provider.address}`);

/** Number of active subscriptions per symbol. A cluster should never open more than one per symbol. */
const running = new Map();
let total = 0;

function log(what, symbol) {
  const most = Math.max(0, ...running.values());
  console.log(`${what} ${symbol}: ${running.size} active, at most ${most} per symbol, ${total} in total`);
}

provider.provide(1001, (subscription) => {
  const { symbol } = subscription.params;
  let price = 100;
  running.set(symbol, (running.get(symbol) ?? 0) + 1);
  total++;
  log('subscribed to', symbol);
  const timer = setInterval(() => {
    price += Math.random() - 0.5;
    subscription.respond({ symbol, price: Number(price.toFixed(2)) });
  }, 200);
  return () => {
    clearInterval(timer);
    const left = running.get(symbol) - 1;
    if (left > 0) running.set(symbol, left);
    else running.delete(symbol);
    log('unsubscribed from', symbol);
  };
});
