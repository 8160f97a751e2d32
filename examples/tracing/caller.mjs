import { connect } from 'trunkline/subscriber';
import { currentTrace, inSpan } from './tracing.mjs';

const client = await connect('tcp://127.0.0.1:7400');
await inSpan('checkout', {}, () => client.request(1002, { params: { id: 7 }, trace: currentTrace() }));
await client.close();
