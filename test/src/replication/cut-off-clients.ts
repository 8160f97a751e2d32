// A publisher and a worker that report each processed job. Arguments: the token, the queue's code and the addresses.
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectPublisher } from 'trunkline/publisher';
import { connect } from 'trunkline/subscriber';

const [token = '', code, ...addresses] = process.argv.slice(2);
const publisher = await connectPublisher(addresses, { token, name: `publisher ${code}` });
const worker = await connect(addresses, { token, name: `worker ${code}` });
worker.consume(Number(code), { group: 'workers' }, (job) => console.log(job.text()));
for (let index = 0; ; index++) {
  await publisher.publish(Number(code), { index, at: Date.now() });
  await sleep(100);
}
