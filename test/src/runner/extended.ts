// Divides the short tests between `npm test`, which must take under five minutes on two cores, and `npm run test:extended`.

/** `npm test` runs these folders, apart from `SLOW_FILES`. */
const WHOLE_FOLDERS = ['dispatcher', 'proto', 'publisher', 'queues', 'subscriber'];

export const SLOW_FILES = [
  'dispatcher/access/admin-scope',
  'dispatcher/access/amqp-access',
  'dispatcher/access/oidc',
  'dispatcher/access/passwords',
  'dispatcher/access/refused-handshake',
  'dispatcher/config/option-tables',
  'dispatcher/http/clients/complete-state',
  'dispatcher/http/clients/direct-calls',
  'dispatcher/http/clients/libraries',
  'dispatcher/http/slow-readers',
  'dispatcher/memory/amqp-connections',
  'dispatcher/params/generated-schemas',
  'dispatcher/peers/passive-peers',
  'dispatcher/queues/space',
  'dispatcher/reload/transition-property',
  'dispatcher/stores/damage',
  'dispatcher/stores/damage-at-startup',
  'dispatcher/stores/full-disk',
  'dispatcher/stores/migration',
  'dispatcher/stores/migration-kill',
  'dispatcher/stores/shared-tables',
  'dispatcher/stores/size',
  'proto/transports/heap-growth',
  'proto/transports/third-party-peers',
  'queues/pending-calls',
];

/** The files with which `npm test` covers every other folder except that of the benchmark. */
export const SAMPLES = [
  'amqp-clients/node',
  'api/deprecated',
  'backup/snapshot',
  'browser/bundle',
  'browser/console-rows',
  'browser/react',
  'cli/secured',
  'cli/usage',
  'cluster/plain-http',
  'cluster/source-reloads',
  'conformance/typescript-sdk',
  'deploy/files',
  'docs/architecture',
  'docs/documents',
  'docs/module-graph',
  'docs/protocol',
  'examples/handlers',
  'fuzz/listeners',
  'monitoring/metrics',
  'package/stack-traces',
  'process/queues/kills',
  'process/subscriber-death',
  'process/websocket',
  'python/worker-kills',
  'released/last-manual',
  'replication/departure',
  'runner/extended',
  'sim/cluster-resume',
  'sim/streams/daemon',
  'sources/command',
  'sources/http',
  'sources/resumption',
];

/** @param name The path of a test file below `src`, without `.test.ts`. */
export const isExtended = (name: string): boolean =>
  WHOLE_FOLDERS.includes(name.split('/')[0]!) ? SLOW_FILES.includes(name) : !SAMPLES.includes(name);
