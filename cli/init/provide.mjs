import { connect } from 'trunkline/publisher';

const provider = await connect('tcp://127.0.0.1:7400');

// The handler runs once per symbol, regardless of the number of subscribers.
provider.provide(1001, (subscription) => {
  const { symbol } = Object(subscription.params); // A subscriber may send no params.
  let price = 100;
  // Begin with the current value. After a restart, subscribers are stale until it arrives.
  subscription.respond({ symbol, price });
  const timer = setInterval(() => {
    price += Math.random() - 0.5;
    subscription.respond({ symbol, price });
  }, 100);
  return () => clearInterval(timer); // Runs when the last subscriber leaves.
});
