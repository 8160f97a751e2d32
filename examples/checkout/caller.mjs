import { command, connect } from 'trunkline/subscriber';

const client = await connect('tcp://127.0.0.1:7400');
const answer = await command(client, 1131, { params: { account: 'ada', item: 'boots' } });
console.log('order', answer.json().id);
await client.close();
