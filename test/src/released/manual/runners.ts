// The test files of the last release that run the programs and configurations of its manual. They are taken from the git
// history with the manual, because they know its pages and what each program prints.

export interface Runner {
  /** The path below `test/src`, without `.ts`. */
  readonly file: string;
  /** Selects tests by title, if the file also tests something else than the manual. */
  readonly only?: RegExp;
  /** Whether it mounts the checkout in containers, which cannot follow links to the repository's libraries. */
  readonly usesContainers?: boolean;
}

export const SHORT_RUNNERS: readonly Runner[] = [
  { file: 'python/guide.test', only: /^the examples of the Python guide/ },
  { file: 'docs/snippets.test' },
  { file: 'docs/readme.test' },
  { file: 'docs/commands.test' },
  { file: 'docs/contracts.test' },
  { file: 'docs/guide-programs.test' },
  { file: 'docs/recipes.test' },
  { file: 'cli/init.test', only: /^init creates a working/ },
  { file: 'cli/template/react.test', only: /^the application passes/ },
  { file: 'deploy/files.test', only: /^each pod|^each node|^the shipped configurations/ },
  { file: 'examples/handlers.test' },
  { file: 'examples/queues.test' },
];

export const LONG_RUNNERS: readonly Runner[] = [
  { file: 'browser/event-source.test' },
  { file: 'browser/notifications.test' },
  { file: 'browser/orders.test' },
  { file: 'browser/react.test', only: /^the examples of the React guide|^React pages/ },
  { file: 'browser/react-events.test', only: /^the React guide's inbox/ },
  { file: 'browser/shop.test' },
  { file: 'browser/sse-libraries.test' },
  { file: 'browser/streamed-answers.test' },
  { file: 'cli/template/login.test' },
  { file: 'cli/template/page.test' },
  { file: 'cli/template/react.long', only: /installed from the tarball/ },
  { file: 'cluster/nats-permissions.test' },
  { file: 'deploy/all-cores.test' },
  { file: 'deploy/proxies.test' },
  { file: 'deploy/systemd-procedures.test' },
  { file: 'deploy/three-nodes.long', usesContainers: true },
  { file: 'deploy/three-nodes.test', usesContainers: true },
  { file: 'dispatcher/http/clients/login.test' },
  { file: 'docs/codes-tutorial.test' },
  { file: 'docs/event-source-pages.test' },
  { file: 'docs/outages.long' },
  { file: 'docs/outages.test' },
  { file: 'examples/cluster.test' },
  { file: 'examples/demo.test' },
  { file: 'examples/sources.test' },
  { file: 'examples/tenants.test' },
  { file: 'queries/postgres.test' },
  { file: 'sources/catalogue/catalogue.test' },
];

/** The entry points that now have the undocumented names which the runners import. The manual's programs are not affected. */
export const ENTRY_POINTS: Readonly<Record<string, string>> = {};

/**
 * Edits of the release's test code, for the places where it relies on something internal that has changed since, or needs
 * an upgrade step. They must not change what a test expects of a program of the manual, and may change the program only by
 * a step that `accepted-differences.txt` lists for it.
 */
export const ADAPTATIONS: readonly { readonly file: string; readonly from: string; readonly to: string }[] = [];
