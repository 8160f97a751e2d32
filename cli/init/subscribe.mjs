import { connect } from 'trunkline/subscriber';

const subscriber = await connect('tcp://127.0.0.1:7400');

for await (const message of subscriber.subscribe(1001, { params: { symbol: 'ACME' } })) {
  const { symbol, price } = JSON.parse(message.text());
  console.log(symbol, price.toFixed(2));
}
