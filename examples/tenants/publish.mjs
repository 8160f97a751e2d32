import { connect } from 'trunkline/publisher';

const [customer, url] = process.argv.slice(2);
const publisher = await connect('tcp://127.0.0.1:7400');
for (const type of ['order.created', 'order.paid', 'order.shipped']) {
  const event = { id: crypto.randomUUID(), type };
  await publisher.publish(4001, { url, event }, { key: customer, id: event.id });
}
await publisher.close();
