// The stored fingerprints of messages with an ID and a trace context. Each fixture holds the result of `post` with the
// span 1. `store-4-exact-ids` has only the exact hashes, as 1.4.0 wrote them, and 1.5.0 wrote `store-4-untraced-ids`.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { repository } from '../../support/command.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';
import { traceOf } from '../../support/traces.js';

/** Posts a line with its own ID and one with the request's. Returns their sequence numbers. */
async function post({ daemon }: InProcessDaemon, span: number, body = 'job') {
  const line = { body, attrs: traceOf(span) };
  const response = await fetch(new URL('/queues/1?id=a', daemon.httpAddress), {
    method: 'POST',
    headers: { 'content-type': 'application/x-ndjson' },
    body: `${JSON.stringify({ ...line, id: 'a' })}\n${JSON.stringify(line)}`,
  });
  return ((await response.json()) as { sequences?: unknown[] }).sequences;
}

for (const [name, spans] of [
  ['store-4-exact-ids', [1]],
  ['store-4-untraced-ids', [1, 2]],
] as const) {
  test(`${name}: a retried post is a duplicate, and other content with its ID is refused`, async (t) => {
    const [fixture, dataDirectory] = [join(repository, 'test/fixtures', name), temporaryFolder(t)];
    for (const file of readdirSync(fixture).filter((each) => each.endsWith('.gz')))
      writeFileSync(join(dataDirectory, file.replace(/\.gz$/, '')), gunzipSync(readFileSync(join(fixture, file))));
    // The fixtures age, and their IDs must not expire.
    const queue = { code: 1, kind: 'queue', deduplication: { window: '36500d' } };
    const local = await InProcessDaemon.start(t, [queue], { http: '127.0.0.1:0', dataDirectory });
    await using _ = local.daemon;
    assert.deepEqual(await post(local, 1, 'other'), [null, null]);
    for (const span of spans) assert.deepEqual(await post(local, span), [1, 2]);
  });
}
