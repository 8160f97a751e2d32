import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { basename, join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { diffConfigurations, type QueueOptionsInput, readQueueOptions } from '@trunkline/dispatcher/internal';
import type { QueueOptions } from '@trunkline/subscriber';
import { withRestartSettings } from '../../../../dispatcher/dist/routing/configuration-diff.js';
import { filesUnder, read, root } from '../../docs/repository.js';
import { requires } from '../../support/requirements.js';
import { minimal, parse } from './helpers.js';

const DAY = 86_400_000;

// The compiler checks that the SDK declares exactly the options of a queue.
type SameKeys<A, B> = [keyof A, keyof B] extends [keyof B, keyof A] ? true : false;
true satisfies SameKeys<QueueOptions, QueueOptionsInput>;

test('the option tables in the manual are current (regenerate them with npm run generate)', async () => {
  const { withTables } = await import(pathToFileURL(join(root, 'scripts/options/reference.mjs')).href);
  const pages = filesUnder('docs', '.md').filter((path) => read(path).includes('<!-- options:'));
  assert.ok(pages.includes('docs/configuration.md'));
  for (const page of pages) assert.equal(withTables(basename(page), read(page)), read(page), page);
  assert.match(withTables('x.md', '<!-- options: queue -->\n'), /^\| `ackTimeout` \| `"30m"` \| Time that/m);
});

test('an editor shows the description of every key of a configuration object', requires('typescript-5'), () => {
  const ts = createRequire(join(root, 'test/tools/'))('typescript');
  const file = join(root, 'dispatcher/dist/config/schema.d.ts');
  const program = ts.createProgram([file], { strict: true, module: ts.ModuleKind.NodeNext, types: [] });
  const checker = program.getTypeChecker();
  const exports = checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)));
  const input = checker.getDeclaredTypeOfSymbol(
    exports.find(({ name }: { name: string }) => name === 'ConfigurationInput'),
  );
  const comments = new Map<string, string>();
  const visit = (type: typeof input, path: string): void => {
    if (type.isUnion()) for (const part of type.types) visit(part, path);
    else if (checker.isArrayType(type)) visit(checker.getTypeArguments(type)[0], path);
    else if (type.getStringIndexType() !== undefined) visit(type.getStringIndexType(), `${path}.NAME`);
    else if (type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection)) {
      for (const key of type.getProperties()) {
        comments.set(`${path}.${key.name}`, ts.displayPartsToString(key.getDocumentationComment(checker)));
        if (!/^sources?$/.test(key.name)) visit(checker.getTypeOfSymbol(key), `${path}.${key.name}`);
      }
    }
  };
  visit(input, '$');
  assert.match(comments.get('$.services.ackTimeout')!, /^Time that a handler has .* Default: `"30m"`\.$/);
  assert.ok(comments.size > 150, `${comments.size}`);
  assert.deepEqual(
    [...comments].filter(([, comment]) => comment === '').map(([path]) => path),
    [],
  );
});

test('durations accept days, and only those of stored messages can exceed the range of a timer', () => {
  const queue = { code: 1, kind: 'queue', storage: 'memory' };
  const long = { maxAge: '365d', retain: '8760h', messageTtl: '36500d', deduplication: { window: '30d' } };
  const { queues, drain } = parse({ ...minimal, drain: '24d', services: [{ ...queue, ...long }] });
  const { maxAge, retain, messageTtl, deduplication } = queues[0]!.options;
  assert.deepEqual(
    [drain, maxAge, retain, messageTtl!, deduplication!.window].map((ms) => ms / DAY),
    [24, 365, 365, 36_500, 30],
  );
  assert.deepEqual(readQueueOptions({ storage: 'memory', ...long }), queues[0]!.options);
  assert.throws(() => parse({ ...minimal, drain: '25d' }), /drain: 25d is too long/);
  assert.throws(() => readQueueOptions({ ackTimeout: '25d' }), /ackTimeout 25d is too long/);
});

test('a reload keeps exactly the settings that it reports as needing a restart', () => {
  const running = parse({ ...minimal, http: '127.0.0.1:1', session: { outbox: '1MiB' }, drain: '1s' });
  const next = parse({ ...minimal, http: { address: '127.0.0.1:2', hosts: ['a'] }, amqp: {}, name: 'b' });
  const { live, restart } = diffConfigurations(running, next);
  assert.deepEqual(live, ['http.hosts', 'name', 'drain']);
  assert.deepEqual(restart, ['http', 'amqp', 'session.outbox']);
  const effective = withRestartSettings(next, running);
  assert.deepEqual(effective.http, { ...running.http, hosts: ['a'] });
  assert.deepEqual(diffConfigurations(running, effective).restart, []);
  assert.deepEqual(diffConfigurations(effective, next).live, []);
});
