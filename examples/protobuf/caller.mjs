import { connect } from 'trunkline/subscriber';
import { Quote } from './schema.mjs';

const client = await connect('tcp://127.0.0.1:7400');
const message = await client.request(1003, { params: { symbol: 'ACME' } });
console.log(Quote.decode(message.body).price);
await client.close();
