// One helper creates the options of both SDKs, which share a connection.
// Runs on: 974b0e0 310997f1 8f792c82 cf2852b2 46d5f4a6
import * as publisher from 'trunkline/publisher';
import * as subscriber from 'trunkline/subscriber';

const options = () => ({ token: async () => 'secret' });
const client = await subscriber.connect(process.argv[2], options());
const provider = await publisher.connect(client.connection, { ...options(), everywhere: true });
console.log(provider.state);
process.exit();
