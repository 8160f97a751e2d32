import { connect, PermanentError } from 'trunkline/subscriber';

const client = await connect('tcp://127.0.0.1:7400');
const consumer = client.consume(4001, { group: 'send', concurrency: 50, window: 50 }, async (message) => {
  const { url, event } = message.json();
  // Ends a slow request, which would otherwise block its customer for the queue's ackTimeout.
  const timeout = new AbortController();
  setTimeout(() => timeout.abort(), 10_000).unref();
  const response = await fetch(url, {
    method: 'POST',
    headers: { 'content-type': 'application/json', 'webhook-id': event.id },
    body: JSON.stringify(event),
    redirect: 'error',
    signal: AbortSignal.any([message.signal, timeout.signal]),
  });
  await response.body?.cancel();
  if (response.status === 410) throw new PermanentError('the endpoint is gone');
  if (!response.ok) throw new Error(`the endpoint answered ${response.status}`);
});
consumer.on('error', (error) => console.error(error.message));

process.once('SIGTERM', async () => {
  await consumer.stop();
  await client.close();
});
