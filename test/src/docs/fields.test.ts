import assert from 'node:assert/strict';
import { test } from 'node:test';
import { filesUnder, read } from './repository.js';

const packages = ['proto', 'dispatcher', 'publisher-sdk', 'subscriber-sdk', 'contract'];

/** Returns the class fields in a source file that may be undefined but have no initializer. */
function uninitialised(text: string): string[] {
  const found: string[] = [];
  let inClass = false;
  for (const line of text.split('\n')) {
    if (/^\S/.test(line)) inClass = /^(export )?(abstract )?class /.test(line) || (inClass && line.startsWith(')'));
    if (inClass && /^ {2}((private|protected|public|readonly|override) )*\w+: [^=]*\| undefined;$/.test(line)) {
      found.push(line.trim());
    }
  }
  return found;
}

test('every class field is initialized, so that all instances share one V8 shape', () => {
  assert.deepEqual(uninitialised('class A {\n  private a: string | undefined;\n  b: B | undefined = undefined;\n}'), [
    'private a: string | undefined;',
  ]);
  const sources = packages.flatMap((folder) => filesUnder(`${folder}/src`, '.ts'));
  const offenders = sources.flatMap((path) => uninitialised(read(path)).map((field) => `${path}: ${field}`));
  assert.deepEqual(offenders, []);
});
