// A dispatcher at its file descriptor limit keeps serving streams, does not flood the log, and recovers.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { test } from 'node:test';
import { flows, ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { watch } from '../support/watch.js';

const LIMIT = 512;

test('running streams survive the file descriptor limit and new connections are accepted afterwards', async () => {
  await using system = await ProcessSystem.start(
    { session: { heartbeat: '2s' }, services: [{ code: 1 }] },
    { running: false },
  );
  const execPath = `${system.folder}/limited`;
  writeFileSync(execPath, `#!/bin/sh\nulimit -n ${LIMIT}\nexec ${process.execPath} "$@"\n`, { mode: 0o755 });
  await system.startDispatcher({ execPath });
  const limits = { heartbeat: 2000 };
  await system.provider({ 1: { every: 5 } }, { limits });
  const seen = watch((await system.client({ limits })).subscribe(1));
  await flows(seen);
  const port = Number(system.address.slice(system.address.lastIndexOf(':') + 1));
  const sockets: Socket[] = [];
  await using _sockets = { [Symbol.asyncDispose]: async () => sockets.forEach((each) => void each.destroy()) };
  // Connect sequentially, because the kernel drops connections when the accept backlog overflows.
  while (sockets.length < LIMIT) {
    const socket = connect(port, '127.0.0.1').on('error', () => {});
    sockets.push(socket);
    await once(socket, 'connect');
  }
  await system.logged('accepting a connection failed');
  const before = seen.count;
  await until(() => seen.count > before + 200, 'the stream continues');
  const complaints = system.logs('accepting a connection failed').length;
  assert.ok(complaints < 20, `${complaints} lines in the log`);
  for (const socket of sockets) socket.destroy();
  const late = watch((await system.client({ limits })).subscribe(1));
  await flows(late, 'a new subscriber is served');
  assert.deepEqual([seen.holes, seen.disorder, seen.statuses], [0, 0, ['live: ']]);
});
