import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';

for (const [encoding, mark, expected] of [
  ['utf8', '\ufeff', /contains no users/],
  ['utf16le', '\ufeff', /the file is UTF-16/],
  ['latin1', '', /not valid UTF-8/],
] as const) {
  test(`definitions reads a file in ${encoding} as the configuration does`, async (t) => {
    const file = join(temporaryFolder(t), 'definitions.json');
    writeFileSync(file, `${mark}{"queues": [{"name": "Aufträge"}]}`, encoding);
    const command = trunkline(t, ['definitions', file, '--access']);
    await command.exited;
    assert.match(command.err, expected);
  });
}
