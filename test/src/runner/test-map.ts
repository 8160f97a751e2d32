// The tests that `npm test -- --changed` runs for each part of the repository.

/** Stands for the basic tests of every area. They cover the code that everything else depends on. */
export const BASIC = 'the basic tests';

const dispatcher = (...folders: string[]) => folders.map((folder) => `dispatcher/${folder}`);

/** Checks of imports, exports and conventions, which read the source files of all packages. */
export const SOURCE_CHECKS = [
  'api/reports',
  'docs/architecture',
  'docs/core-imports',
  'docs/fields',
  'docs/module-graph',
];

const PAGE_CHECKS = ['docs/documents', 'docs/outages'];
const MANUAL_CHECKS = [...PAGE_CHECKS, 'docs/snippets', 'api/reports', 'dispatcher/config/option-tables'];

/**
 * A key is a file, a folder with everything below it, or `FOLDER/*` for the files directly in a folder. The most specific
 * key applies. A value lists folders and files below `test/src`, the latter without `.test.ts`.
 * A final `*` stands for any rest of a name.
 */
export const TEST_MAP: Readonly<Record<string, readonly string[]>> = {
  'dispatcher/src/*': [BASIC],
  'dispatcher/src/access': [...dispatcher('access', 'per-user', 'waiting'), 'cli/secured'],
  'dispatcher/src/admin': [...dispatcher('admin', 'http/api'), 'backup', 'cli/operate', 'monitoring'],
  'dispatcher/src/amqp': ['dispatcher/amqp', 'amqp-clients'],
  'dispatcher/src/cluster': ['dispatcher/cluster', 'cluster', 'sim/cluster*', 'sim/non-owner'],
  'dispatcher/src/cluster/queues': [
    'dispatcher/cluster',
    'cluster',
    'replication',
    'sim/cluster*',
    'sim/non-owner',
    'sim/replication',
  ],
  'dispatcher/src/config': dispatcher('config', 'contracts', 'reload'),
  'dispatcher/src/core': [BASIC, 'dispatcher/providers'],
  'dispatcher/src/daemon': [...dispatcher('daemon-lifecycle', 'embedding', 'reload', 'shutdown'), 'process'],
  'dispatcher/src/filters': dispatcher('filters', 'streams'),
  'dispatcher/src/handlers': [...dispatcher('handlers', 'providers', 'streams'), 'examples/handlers'],
  'dispatcher/src/http': [...dispatcher('http', 'authorize', 'commands', 'per-user', 'waiting'), 'monitoring'],
  'dispatcher/src/memory': ['dispatcher/memory'],
  'dispatcher/src/options': [...dispatcher('config', 'reload'), 'api'],
  'dispatcher/src/bodies': [...dispatcher('contracts'), 'sources/declared-body'],
  'dispatcher/src/params': [...dispatcher('params', 'contracts', 'streams/params-schema'), 'queries'],
  'dispatcher/src/peers': dispatcher('peers', 'shutdown', 'streams', 'waiting'),
  'dispatcher/src/protocol': [BASIC, ...dispatcher('protocol', 'relay'), 'fuzz'],
  'dispatcher/src/protocol/sources': ['sources'],
  'dispatcher/src/providers': dispatcher('providers', 'commands', 'relay', 'streams'),
  'dispatcher/src/queues': [...dispatcher('queues', 'amqp'), 'queues', 'process/queues', 'sim/ordering'],
  'dispatcher/src/replication': ['replication', 'sim/replication'],
  'dispatcher/src/sources': ['sources'],
  'dispatcher/src/stores': ['dispatcher/stores', 'backup'],
  'dispatcher/src/streams': [
    ...dispatcher('streams', 'authorize', 'commands', 'per-user', 'providers', 'relay'),
    'subscriber',
    'queries',
    'sim/calls',
    'sim/commands',
    'sim/kinds',
    'sim/streams',
    'sim/teams',
  ],
  'dispatcher/src/routing': dispatcher('config', 'reload'),
  'dispatcher/*': ['package', ...PAGE_CHECKS],

  proto: [BASIC, 'proto', 'conformance', 'fuzz'],
  'proto/fixtures': ['proto', 'python/checks'],
  'proto/src/transports': ['proto', 'fuzz', 'process/websocket', 'subscriber/sockets'],
  'publisher-sdk': [
    'publisher',
    'queries',
    'queues',
    'contract',
    'conformance',
    ...dispatcher('commands', 'providers'),
  ],
  'subscriber-sdk': [
    'subscriber',
    'queries',
    'queues',
    'contract',
    'conformance',
    'dispatcher/commands',
    'browser/bundle',
  ],
  'subscriber-sdk/src/react': ['subscriber', 'browser'],
  contract: [
    'contract',
    'dispatcher/contracts',
    'cli/contract',
    'cli/template',
    'docs/contracts',
    'browser/bundle',
    'browser/react-contract',
  ],
  cli: ['cli', 'docs/documents', 'docs/tutorial'],
  console: ['browser'],
  'python-sdk': ['python'],

  '*': [BASIC, 'package/manifests'],
  '.ci': ['runner'],
  api: ['api'],
  bench: ['bench'],
  config: ['dispatcher/config', 'docs/documents', 'examples/demo'],
  deploy: ['deploy'],
  docs: MANUAL_CHECKS,
  'docs/tutorial.md': [...MANUAL_CHECKS, 'docs/tutorial', 'cli/template'],
  'docs/upgrading-from-1.5.md': [...MANUAL_CHECKS, 'released/manual/differences', 'drill/allowances'],
  'docs/monitoring': ['monitoring'],
  examples: ['examples'],
  'examples/login': ['dispatcher/http/clients/login', 'browser/notifications'],
  'examples/notifications': ['browser/notifications'],
  'examples/checkout': ['browser/shop'],
  'examples/next': ['browser/react'],
  'examples/orders': ['browser/orders'],
  'examples/python': ['python/guide'],
  'examples/protobuf': ['docs/guide-programs'],
  'examples/sources': ['examples/sources', 'sources/catalogue'],
  'examples/tracing': ['docs/guide-programs'],
  'examples/streamed-answers': ['browser/streamed-answers'],
  'examples/weather': ['docs/codes-tutorial', 'deploy/systemd-procedures'],
  'examples/web': ['browser/pages', 'browser/event-source', 'docs/event-source-pages'],
  scripts: [BASIC, 'api', 'package'],
  'scripts/reference': ['docs/reference'],
  site: ['docs/site'],

  'test/*': ['runner'],
  'test/accepted-differences.txt': ['released/manual'],
  'test/fixtures/configuration-1.5': ['dispatcher/config/from-1.5', 'released/manual/interfaces'],
  'test/conformance.mjs': ['conformance'],
  'test/fixtures': [BASIC, 'dispatcher/stores'],
  'test/runners': ['package'],
  'test/tools': [BASIC],
};

/** Returns undefined if the map has no entry for the file. */
export function mappedTests(file: string): readonly string[] | undefined {
  if (file.endsWith('.md') && !file.startsWith('docs/')) return PAGE_CHECKS;
  const parts = file.split('/');
  const folders = parts.slice(1).map((_, index) => parts.slice(0, -1 - index).join('/'));
  const key = [file, [...parts.slice(0, -1), '*'].join('/'), ...folders].find((name) => Object.hasOwn(TEST_MAP, name));
  return key === undefined ? undefined : TEST_MAP[key];
}

/** @param name The path of a test file below `src`, without `.test.ts`. */
export const isIn = (name: string, target: string): boolean =>
  target.endsWith('*') ? name.startsWith(target.slice(0, -1)) : `${name}/`.startsWith(`${target}/`);
