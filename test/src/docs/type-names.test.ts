import assert from 'node:assert/strict';
import { test } from 'node:test';
import { filesUnder, read } from './repository.js';

const packages = ['proto', 'dispatcher', 'publisher-sdk', 'subscriber-sdk', 'cli'];

/** Other files write the names of these with `payload.` in front. */
const namespace = ['proto/src/wire/payload.ts', 'proto/src/wire/request-payload.ts'];

/**
 * Names of things with two ends: users import one of them from an SDK, and the other is the dispatcher's or the other
 * SDK's.
 */
const ends = ['Provider', 'QueueOptions', 'Subscription'];

/** The files that declare each class, interface, type or enum. */
function declarations(): Map<string, string[]> {
  const found = new Map<string, string[]>();
  for (const path of packages.flatMap((folder) => filesUnder(`${folder}/src`, '.ts'))) {
    if (namespace.includes(path)) continue;
    for (const [, name] of read(path).matchAll(/^(?:export )?(?:abstract )?(?:class|interface|type|enum) (\w+)/gm)) {
      const files = found.get(name!);
      if (files === undefined) found.set(name!, [path]);
      else if (!files.includes(path)) files.push(path);
    }
  }
  return found;
}

test('a type name is declared once in all packages', () => {
  const found = declarations();
  assert.ok(found.size > 200, `${found.size} types`);
  const repeated = [...found].filter(([name, files]) => files.length > 1 && !ends.includes(name));
  assert.deepEqual(Object.fromEntries(repeated), {});
});

test('names use the words of the field: received, notified, expensive, dead letter', () => {
  const commentsAndTexts = /\/\*.*?\*\/|\/\/[^\n]*|'(?:\\.|[^'\\\n])*'|`(?:\\.|[^`\\])*`/gs;
  const found = packages
    .flatMap((folder) => filesUnder(`${folder}/src`, '.ts'))
    .flatMap((path) => {
      const words = read(path)
        .replace(commentsAndTexts, '')
        .split(/[^A-Za-z]+|(?<=[a-z])(?=[A-Z])/);
      return words
        .filter((word) => /^(heard|told|dear|bury|undertaker)$/i.test(word))
        .map((word) => `${path}: ${word}`);
    });
  // `Session.lastHeard` is released
  assert.deepEqual(found, ['proto/src/sessions/session.ts: Heard']);
});
