// Builds the site of a small manual. `.ci/run` builds the real one.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { writeFiles } from '../runner/sample-repository.js';
import { Browser } from '../support/browser.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository, runScript } from '../support/command.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { read } from './repository.js';

const MANUAL = {
  'package.json': JSON.stringify({
    name: 'sample',
    version: '2.0.0',
    description: 'A sample package',
    typesVersions: { '*': { client: ['./client.d.ts'] } },
  }),
  'client.d.ts': `/** Opens a <session>. */
export declare class Client {
  /** Ends the session. */
  close(): void;
  /** @internal */
  hiddenMember(): void;
}
/** @internal */
export declare function hiddenFunction(): void;
`,
  'scripts/reference/pages.mjs': `export const referencePages = async () => ({ 'limits.md': '# All limits\\n' });`,
  '.gitignore': 'secret.txt\n/site/\n',
  'deploy/nginx.conf': 'proxy_buffering off;\n',
  'deploy/secret.txt': 'hiddenPassword',
  'CHANGELOG.md': '# Changelog\n\nSee the [manual](docs/README.md).\n',
  'docs/README.md': `# Manual

## Guides

### Work

- [Queue guide](queues.md): jobs and
  retries, unlike the [changelog](../CHANGELOG.md)

## Reference

- [Changes](../CHANGELOG.md)
- Internals of the [store](internals/store.md)
`,
  'docs/queues.md': `# Queues

A {job} has a [store](internals/store.md#the-sync-option-12), [files](../deploy) and a [chart](chart.svg).

![Chart](chart.svg)

\`\`\`mermaid
flowchart LR
  Waiting --> Running
\`\`\`
`,
  'docs/chart.svg': '<svg xmlns="http://www.w3.org/2000/svg" width="10" height="10"/>',
  'docs/internals/store.md': '# Storage\n\n## The `sync` option (1/2)\n\nCheckpoints shorten the journal.\n',
};

function build(t: TestContext, changes: Record<string, string>, ...args: string[]) {
  const root = temporaryFolder(t);
  writeFiles(root, { ...MANUAL, ...changes });
  execFileSync('git', ['init', '--quiet'], { cwd: root });
  const env = { NO_COLOR: '1', PORT: '0' };
  const command = runScript(t, [join(repository, 'site/build.mjs'), '--root', root, ...args], { env });
  return { command, output: join(root, 'site/out') };
}

test('the site follows the index of the manual', requires('git', 'site-generator'), async (t) => {
  const { command, output } = build(t, {}, '--serve');
  const address = () => /http:\/\/127\.0\.0\.1:\d+/.exec(command.out)?.[0];
  await command.until(() => address() !== undefined, 'the site is served');
  const origin = address()!;
  const file = (path: string) => readFileSync(join(output, path), 'utf8');

  await t.test('llms.txt lists its pages, and links to their Markdown', () => {
    const lines = file('llms.txt').split('\n');
    assert.deepEqual(lines.filter(Boolean), [
      '# Sample',
      '> A sample package',
      '## Guides: Work',
      '- [Queue guide](queues.md): jobs and retries, unlike the changelog',
      '## Reference',
      '- [Changes](repository/CHANGELOG.md)',
      '- [Storage](internals/store.md)',
      '## Generated reference',
      '- [All limits](reference/limits.md)',
      '## API reference',
      '- [sample/client](api/sample/client/index.md)',
    ]);
    for (const [, page] of file('llms.txt').matchAll(/\]\((.+?)\)/g)) assert.match(file(page!), /^# /m);
  });

  await t.test('it has the public API and linked files, but nothing internal or ignored by git', () => {
    assert.match(file('api/sample/client/classes/Client.html'), /Opens a &lt;session&gt;\..*Ends the session\./s);
    assert.match(file('repository/deploy/nginx-conf.html'), /proxy_buffering/);
    assert.match(file('queues.html'), /href="\/chart\.svg"/);
    assert.ok(existsSync(join(output, 'chart.svg')));
    const pages = readdirSync(output, { recursive: true, encoding: 'utf8' }).filter((path) =>
      /\.(html|md)$/.test(path),
    );
    assert.deepEqual(
      pages.filter((path) => /hidden[A-Z]|secret/.test(file(path))),
      [],
    );
  });

  await t.test('navigation, diagrams and search work without another host', requires('chromium'), async (t) => {
    const browser = await Browser.start(t);
    const page = await browser.open(`${origin}/`);
    const requested: string[] = [];
    page.on('Network.requestWillBeSent', ({ request }) => void requested.push((request as { url: string }).url));
    await page.call('Network.enable');
    await page.call('Page.navigate', { url: `${origin}/queues.html` });
    const shows = (selector: string, text: string) => {
      const holds = `[...document.querySelectorAll('${selector}')].some((found) => found.textContent.includes('${text}'))`;
      return until(() => page.run(holds).catch(() => false) as Promise<boolean>, `${selector} shows ${text}`);
    };
    await shows('.diagram svg', 'Running');
    const clipped = `[...document.querySelectorAll('.diagram foreignObject')]
      .filter((label) => label.firstChild.offsetHeight > label.height.baseVal.value + 1).map((label) => label.textContent)`;
    assert.deepEqual(await page.run(clipped), []);
    await shows('aside a[href="/queues.html"]', 'Queue guide');
    await shows('pagefind-modal-trigger button', '');
    await page.run(`document.querySelector('pagefind-modal-trigger button').click()`);
    await until(() => page.run(`document.activeElement.matches('input')`) as Promise<boolean>, 'the search is open');
    await page.call('Input.insertText', { text: 'journal checkpoint' });
    await shows('pagefind-results a[href="/internals/store.html#the-sync-option-12"]', 'option');
    assert.ok(requested.some((url) => url.includes('mermaid')));
    assert.deepEqual(
      requested.filter((url) => !url.startsWith(`${origin}/`) && !url.startsWith('data:')),
      [],
    );
  });
});

test('a link to a missing or ignored file fails the build', requires('git', 'site-generator'), async (t) => {
  const { command } = build(t, { 'docs/queues.md': '[a](gone.md)\n![b](gone.png)\n[c](../deploy/secret.txt)\n' });
  assert.equal(await command.exited, 1);
  assert.match(command.err, /queues\.md:1: gone\.md\n.*queues\.md:2: gone\.png\n.*queues\.md:3: .*secret\.txt\n/);
});

for (const link of ['#gone', 'README.md#gone', '../CHANGELOG.md#gone']) {
  test(`the missing anchor ${link} fails the build`, requires('git', 'site-generator'), async (t) => {
    const { command } = build(t, { 'docs/queues.md': `# Queues\n\n[a](${link})\n` });
    assert.equal(await command.exited, 1, command.out + command.err);
    assert.match(command.out + command.err, /Dead anchors found in .*queues\.md:\n.*#gone/);
  });
}

test('the lock file of the site names no registry', () => {
  assert.doesNotMatch(read('site/package-lock.json'), /"resolved": "(?!https:\/\/registry\.npmjs\.org\/)/);
});
