import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { dirname, join, normalize } from 'node:path';
import { test } from 'node:test';
import { checkFiles, formatChecks, readConfiguration } from '@trunkline/dispatcher/internal';
import { errorCodes } from '@trunkline/proto/internal';
import { filesUnder, read, root, rows, section } from './repository.js';

const pages = filesUnder('docs', '.md');

test('every shipped configuration file is valid', async () => {
  const files = filesUnder('config', '.json').filter((path) => !path.endsWith('trunkline.schema.json'));
  assert.ok(files.length >= 3);
  assert.deepEqual(formatChecks(await checkFiles(files.map((file) => join(root, file)))), []);
  for (const file of files) {
    assert.ok((await readConfiguration(join(root, file))).configuration.services.length > 0, file);
  }
});

test('docs/command-line.md lists every exit code', async () => {
  const document = read('docs/command-line.md');
  const cli = join(root, 'cli', 'bin', 'trunkline.js');
  const help = async (...args: string[]) => {
    const child = spawn(process.execPath, [cli, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
    let output = '';
    child.stdout.on('data', (data) => {
      output += data;
    });
    const [exit] = await once(child, 'close');
    assert.equal(exit, 0, args.join(' '));
    return output;
  };
  const text = await help('--help');
  const codes = [...text.matchAll(/^ {2}(\d[\d, ]*) {2}/gm)].map(([, code]) => code);
  assert.deepEqual(
    rows(section(document, '## Exit codes'), /^\d/).map(([code]) => code),
    codes,
  );
});

test('every link in the documentation points to an existing file and heading', () => {
  const anchors = (path: string) =>
    [...read(path).matchAll(/^#+ (.+)$/gm)].map(([, heading]) =>
      heading!
        .toLowerCase()
        .replaceAll(/[^\p{L}\p{N} -]/gu, '')
        .replaceAll(' ', '-'),
    );
  const readmes = ['cli', 'contract', 'dispatcher', 'proto', 'publisher-sdk', 'subscriber-sdk'].map(
    (name) => `${name}/README.md`,
  );
  const documents = ['README.md', 'CONTRIBUTING.md', 'CHANGELOG.md', 'SECURITY.md', 'proto/PROTOCOL.md'];
  documents.push(...readmes, ...pages);
  for (const document of documents) {
    for (const [, link] of read(document).matchAll(/\]\(([^)\s]+)\)/g)) {
      if (/^https?:/.test(link!)) continue;
      const [path, anchor] = link!.split('#');
      const target = path === '' ? document : normalize(join(dirname(document), path!)).replaceAll('\\', '/');
      assert.ok(existsSync(join(root, target)), `${document} links to ${link}`);
      if (anchor !== undefined) assert.ok(anchors(target).includes(anchor), `${document} links to ${link}`);
    }
  }
});

test('the index of the manual links to every page', () => {
  const index = read('docs/README.md');
  for (const page of pages) {
    if (page === 'docs/README.md') continue;
    assert.ok(index.includes(`(${page.slice('docs/'.length)})`), `docs/README.md does not link to ${page}`);
  }
});

test('docs/errors.md gives a cause and a remedy for every error code', () => {
  const table = rows(read('docs/errors.md'), /^`[A-Z_]+`$/);
  assert.deepEqual(table.map(([code]) => code!.replaceAll('`', '')).sort(), Object.keys(errorCodes).sort());
  for (const [code, cause, remedy] of table) assert.ok(cause && remedy, `${code} lacks a cause or a remedy`);
});
