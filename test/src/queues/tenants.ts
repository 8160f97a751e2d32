import type { Client, ConsumeOptions, QueueMessage } from '@trunkline/subscriber/core';
import { configure } from '../support/memory-dispatcher.js';
import { DEAD, QUEUE, settled, stored } from '../support/memory-queue-system.js';
import { MemorySystem } from '../support/memory-system.js';

export const repeated = <T>(length: number, make: (index: number) => T): T[] =>
  Array.from({ length }, (_, index) => make(index));

/** Starts a queue whose jobs are named after their key and a number, such as `a1`. A job without letters has no key. */
export async function startTenants(options: object = {}, more: object = {}) {
  const servicesOf = (own: object) => [
    { code: QUEUE, kind: 'queue', ...own },
    { code: DEAD, kind: 'queue' },
  ];
  const settings = { dataDirectory: '/data', ...more };
  const system = await MemorySystem.start(servicesOf(options), settings);
  const [admin, provider] = [system.client(), system.provider()];
  const publish = async (jobs: string | string[], fields: object = {}) => {
    const names = typeof jobs === 'string' ? jobs.split(' ') : jobs;
    const messages = names.map((body) => ({ body, key: body.replace(/\d+$/, ''), ...fields }));
    await settled(system, provider.publishMany(QUEUE, messages));
    await stored(system);
  };
  /** Starts a consumer whose jobs end when the test settles them. */
  const watch = async (own: ConsumeOptions, client = system.client()) => {
    const got: QueueMessage[] = [];
    const consumer = client.consume(QUEUE, { ack: 'manual', concurrency: 20, ...own }, (job) => {
      got.push(job);
    });
    await stored(system);
    let reported = 0;
    const last = (name: string) => got.findLast((job) => job.text() === name)!;
    return {
      client,
      consumer,
      last,
      /** Returns the jobs that have started since the previous call. */
      started: () => {
        const names = got.slice(reported).map((job) => job.text());
        reported = got.length;
        return names.join(' ');
      },
      ack: (name: string) => settled(system, last(name).ack()),
      nack: (name: string, delayMs?: number) => settled(system, last(name).nack(delayMs ? { delayMs } : {})),
    };
  };
  const worker = (own: Partial<ConsumeOptions> = {}, client?: Client) => watch({ group: 'g', ...own }, client);
  const reload = async (own: object) => {
    system.server.configuration = configure(servicesOf(own), settings);
    system.server.reload(system.server.configuration);
    await stored(system);
  };
  const ask = async <T>(params: object) => (await settled(system, admin.request(0, { params }))).json() as T;
  const group = async () => (await settled(system, admin.queues.list()))[0]!.groups[0]!;
  return { system, admin, provider, publish, watch, worker, reload, ask, group };
}
