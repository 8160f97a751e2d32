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
  { file: 'browser/shop.test' },
  { file: 'browser/sse-libraries.test' },
  { file: 'browser/streamed-answers.test' },
  { file: 'cli/template/react.long', only: /installed from the tarball/ },
  { file: 'cluster/nats-permissions.test' },
  { file: 'deploy/all-cores.test' },
  { file: 'deploy/proxies.test' },
  { file: 'deploy/systemd-procedures.test' },
  { file: 'deploy/three-nodes.long', usesContainers: true },
  { file: 'deploy/three-nodes.test', usesContainers: true },
  { file: 'dispatcher/http/clients/login.test' },
  { file: 'docs/codes-tutorial.test' },
  { file: 'docs/outages.long' },
  { file: 'docs/outages.test' },
  { file: 'docs/tenants.test' },
  { file: 'examples/cluster.test' },
  { file: 'examples/demo.test' },
  { file: 'examples/sources.test' },
  { file: 'sources/catalogue/catalogue.test' },
];

/** The entry points that now have the undocumented names which the runners import. The manual's programs are not affected. */
export const ENTRY_POINTS: Readonly<Record<string, string>> = {
  '@trunkline/dispatcher': '@trunkline/dispatcher/internal',
  '@trunkline/proto': '@trunkline/proto/internal',
  '@trunkline/proto/zmtp': '@trunkline/proto/internal/node',
};

/** Reports a refused configuration as a case of its own, and applies the upgrade step, so that its programs still run. */
const ACKNOWLEDGE_QUOTE = `await t.test('the configuration is valid', async (t) => {
    assert.equal(await trunkline(t, ['check'], { cwd, env }).exited, 0);
  });
  const settings = (await import('node:fs')).readFileSync(join(cwd, 'trunkline.json'), 'utf8');
  write('trunkline.json', settings.replace('{', '{"acknowledge": [{"finding": "any-user", "service": "quote"}],'));
  `;

/** Reports the demo's additional status lines as a case of their own, and applies the upgrade step to its listener. */
const SKIP_ENDED = `await context.test('the demo prints no status after its last table', async (t) => {
      const unchanged = runScript(t, [demo('main.mjs'), '--seconds', '1', '--config', file]);
      await unchanged.exited;
      assert.doesNotMatch(unchanged.out, /: is ended/);
    });
    const listeners = demo('subscribers.mjs');
    writeFileSync(listeners, readFileSync(listeners, 'utf8').replace('report(\`is ', "if (state !== 'ended') $&"));
    `;
const TIMED_DEMO = "const running = runScript(context, [demo('main.mjs'), '--seconds', '2'";

const NATS_PASSWORD = 'the-password-of-nats-in-this-test';

/** Gives the NATS servers of the Compose file a password, and passes it to the nodes. */
const SET_NATS_PASSWORD = `environment.NATS_PASSWORD = '${NATS_PASSWORD}';
    for (const [path, text] of Object.entries(files))
      files[path] = text
        .replace(/^port: 4222$/m, '$&\\nauthorization { user: trunkline, password: $NATS_PASSWORD }')
        .replaceAll(/(?<=nats:..)(?=\\w+:4222)/g, 'trunkline:\${NATS_PASSWORD}@');
    `;

/**
 * Edits of the release's test code, for the places where it relies on something internal that has changed since, or needs
 * an upgrade step. They must not change what a test expects of a program of the manual, and may change the program only by
 * a step that `accepted-differences.txt` lists for it.
 */
export const ADAPTATIONS: readonly { readonly file: string; readonly from: string; readonly to: string }[] = [
  // These tests write a service of their own. The manual's services without a schema are in `accepted-differences.txt`.
  ...['python/guide', 'docs/snippets.test'].map((file) => ({
    file,
    from: 'push: true }',
    to: "push: true, params: { properties: { user: { type: 'string' } } } }",
  })),
  // The test signs a token of its own that lasts for decades.
  { file: 'docs/contracts.test', from: 'exp: 4e9', to: 'exp: Math.floor(Date.now() / 1000) + 3600' },
  ...Object.entries({
    'docs/contracts.test': "trunkline(t, ['dispatcher'], { cwd, env });",
    'browser/orders.test': "let dispatcher = trunkline(t, ['dispatcher'], { cwd, env });",
  }).map(([file, from]) => ({ file, from, to: ACKNOWLEDGE_QUOTE + from })),
  // `accepted-differences.txt` lists these configurations as refused. With their upgrade steps, the programs must run.
  {
    file: 'browser/notifications',
    from: 'settings.access.roles.backend.admin',
    to: "settings.access.jwt.roles = ['backend', 'user'];\n  settings.access.roles.backend.admin",
  },
  { file: 'deploy/three-nodes', from: 'const start =', to: `${SET_NATS_PASSWORD}const start =` },
  { file: 'deploy/three-nodes.long', from: 'nats://nats:', to: `nats://trunkline:${NATS_PASSWORD}@nats:` },
  // The test's own provider of events avoids the initial gap by sending the first one as it accepts.
  {
    file: 'browser/event-source.test',
    from: 'void site.upstream.push(subscription)',
    to: '{ site.upstream.push(subscription); subscription.respond({ price: 1 }); }',
  },
  { file: 'browser/event-source.test', from: 'let price = 0', to: 'let price = 1' },
  // The dispatcher's link to the console precedes the demo's own output.
  ...['/^dispatcher at tcp/', '/^dispatcher at (\\S+)/'].map((from) => ({
    file: 'examples/demo.test',
    from,
    to: `${from}m`,
  })),
  { file: 'examples/demo.test', from: TIMED_DEMO, to: SKIP_ENDED + TIMED_DEMO },
  // The template pins the zod that exported its contract file, and later versions write other patterns.
  {
    file: 'cli/template/react.test',
    from: "join(repository, 'node_modules', name)",
    to: "join(repository, name === 'zod' ? 'test/tools/node_modules' : 'node_modules', name)",
  },
  // The test reads a metric, which the page's programs do not.
  {
    file: 'browser/streamed-answers.test',
    from: 'await (await fetch(',
    to: "await (await (await import('../support/admin-token.js')).adminFetch(",
  },
];
