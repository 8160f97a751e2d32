import trunkline, { backlogOf, backlogQueues } from './trunkline.mjs';

export default {
  ...trunkline,
  name: 'trunkline-ordered',
  title: 'Trunkline with "order": "key"',

  /** Only the configuration file can set `order`, so the queues are defined before the start. */
  startWithBacklogs(count, retry) {
    const services = Array.from({ length: count }, (_, index) => backlogQueues(index + 1, retry)).flatMap(
      ([deadLetters, jobs]) => [deadLetters, { ...jobs, order: 'key', maxBytes: '1GiB' }],
    );
    return trunkline.start({ services: services.map((queue) => ({ kind: 'queue', ...queue })) });
  },

  async connect(url) {
    const publisher = await (await import('@trunkline/publisher')).connect(url);
    const client = await (await import('@trunkline/subscriber')).connect(url);
    return { backlog: async (queue) => backlogOf(publisher, client, queue) };
  },
};
