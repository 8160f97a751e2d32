/** The tests that `non-owner.test.ts` leaves out, as prefixes of "file: title". */
export const exclusions: readonly { readonly reason: string; readonly tests: readonly string[] }[] = [
  {
    reason: 'The test expects a shutdown to end the sessions of providers and all timers, but the owner keeps running.',
    tests: [
      'dispatcher/providers/bulk-failover: shutdown during a bulk task',
      'dispatcher/providers/inbound-backlog: shutdown first processes',
      'dispatcher/shutdown/cleanup:',
      'dispatcher/shutdown/drain: shutdown delivers responses that are in flight',
      'dispatcher/shutdown/drain: shutdown ignores new requests',
      'dispatcher/shutdown/drain: shutdown waits for an in-flight request',
      'dispatcher/shutdown/no-new-requests:',
      'dispatcher/shutdown/repeated-stop:',
    ],
  },
  {
    reason: 'The test expects a shutdown to defer publishes, but a node forwards them to the home.',
    tests: ['queues/in-flight-at-shutdown: a shutdown that defers'],
  },
  {
    reason: 'A node does not wait for forwarded publishes, which the client resends at the next (docs/running.md).',
    tests: ['queues/in-flight-at-shutdown: a publisher that has found another dispatcher'],
  },
  {
    reason: 'During a shutdown, a node accepts publishes only for its own disk queues (docs/running.md).',
    tests: ['queues/in-flight-at-shutdown: a running job can publish'],
  },
  {
    reason:
      'A plan counts the clients of the node that reloads (docs/running.md), and the test reads that of the owner.',
    tests: ['dispatcher/reload/plan: the plan warns of subscriptions whose delivery mode'],
  },
  {
    reason: 'A node sends commands only to its own providers (docs/commands.md).',
    tests: ['publisher/declarations: a command'],
  },
  {
    reason: 'One session is both a provider and a subscriber, so it cannot be connected to different nodes.',
    tests: [
      'publisher/declarations: a provider that shares its connection',
      'dispatcher/protocol/arbitrary-messages:',
      'dispatcher/streams/notices: a client without the notice feature',
    ],
  },
  {
    reason: 'The difference is documented in docs/cluster-reference.md.',
    tests: [
      // Sessions between nodes count toward `maxSessions`.
      'dispatcher/access/limits: counts and audits sessions rejected by maxSessions',
      // Application messages reach only the providers of the same node.
      'dispatcher/protocol/credit: forwards application messages',
      // Only the owner of a stream caches its answer.
      'dispatcher/streams/whole-answers: cache hits wait for credit',
      'dispatcher/streams/whole-answers: an answer that is evicted',
      // Each node numbers generations itself.
      'dispatcher/providers/generations:',
    ],
  },
];
