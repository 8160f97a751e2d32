// The build has `exactOptionalPropertyTypes`, so it fails if an option does not accept undefined.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Daemon } from '@trunkline/dispatcher';
import { silentLog } from '@trunkline/proto/internal';
import * as publisher from '@trunkline/publisher';
import * as subscriber from '@trunkline/subscriber';

/** Sets the named options to undefined. The result's type does so for all options, including future ones. */
const unset = <Options>(names: string) =>
  Object.fromEntries(names.split(' ').map((name) => [name, undefined])) as Record<keyof Options, undefined>;

const META = 'tag key attrs contentType json ttlMs delayMs';
const CONNECT = 'name token signal timeoutMs onWaiting log limits attemptMs shuffle curve transport';

test('an option that is undefined has its default', async () => {
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (_: object, text: string) => void warnings.push(text) };
  const services = [
    { code: 1, cache: undefined },
    { code: 2, keep: 'lastPerKey' as const },
  ];
  await using daemon = await Daemon.start({
    configuration: { services, http: undefined, listen: undefined },
    directory: undefined,
    log: undefined,
  });
  const limits = unset<NonNullable<subscriber.ConnectOptions['limits']>>('heartbeat maxMessage receiveWindow');
  const connect = { ...unset<subscriber.ConnectOptions>(CONNECT), log };
  const offer = unset<publisher.OfferOptions>('everywhere cleanupTimeoutMs');
  await using provider = await publisher.connect(daemon.address, { ...connect, ...offer });
  await using client = await subscriber.connect(daemon.address, { ...connect, limits });
  const bind = unset<publisher.BindOptions>('name token log limits maxSessions cleanupTimeoutMs curve transport');
  await (await publisher.bind('tcp://127.0.0.1:*', bind)).close();

  provider.provide(1, ({ respond, end }) => {
    respond('answer', unset<publisher.RespondOptions>(`${META} final removed`));
    end(unset<publisher.EndOptions>('code message exit retryable'));
  });
  const answer = await client.request(1, unset<subscriber.RequestOptions>('params timeoutMs signal'));
  const texts = [answer.text()];
  const subscribe = 'params filter removals call state return group rate start overflow ordered signal';
  for await (const message of client.subscribe(1, unset<subscriber.SubscribeOptions>(subscribe)))
    texts.push(message.text());
  assert.deepEqual(texts, ['answer', 'answer']);

  const row = unset<publisher.RowOptions>('tag attrs contentType json');
  provider.provideTable(2, ({ replace }) => replace([7], () => ({ ...row, key: 'a' })));
  const table = client.table(
    2,
    undefined,
    unset<subscriber.TableOptions>('filter overflow decode rate maxKeys signal'),
  );
  await table.ready();
  assert.equal(table.get('a'), 7);

  const queue = { ...unset<subscriber.QueueOptions>('maxAge retry deduplication'), storage: 'memory' as const };
  await client.queues.declare(4, queue, undefined, { discard: undefined });
  await client.queues.declare(3, { ...queue, deadLetter: 4, retry: { factor: undefined } });
  const publish = unset<publisher.PublishOptions>(`${META} id timeoutMs signal`);
  assert.equal(await provider.publish(3, 'job', publish), 1);
  assert.deepEqual(await provider.publishMany(3, [unset<publisher.PublishMessage>(`${META} id body`)], publish), [2]);
  assert.equal((await client.queues.peek(3, { after: undefined, limit: undefined })).length, 2);
  const redrive = unset<subscriber.RedriveOptions>('filter group to limit keepXDeath dryRun onProgress');
  assert.equal((await client.queues.redrive(3, redrive)).redriven, 0);
  const consume = unset<subscriber.ConsumeOptions>('filter window start ack concurrency signal');
  for await (const message of client.consume(3, { ...consume, group: 'workers' })) {
    assert.equal(message.text(), 'job');
    message.nack({ delayMs: undefined, reason: undefined });
    break;
  }
  assert.deepEqual(warnings, []);
});
