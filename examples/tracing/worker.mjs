import { connect } from 'trunkline/subscriber';
import { inSpan } from './tracing.mjs';

const client = await connect('tcp://127.0.0.1:7400');
client.consume(4001, { group: 'mail' }, (job) => inSpan('send receipt', job.attrs, () => console.log(job.json())));
