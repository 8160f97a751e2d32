import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { closeSync, constants, openSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { LogOutput } from '@trunkline/proto/internal/connect';
import { temporaryFolder } from '../support/cli-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

test(
  'drops and counts log lines while the reader is stalled, and reports the count afterwards',
  requires('coreutils'),
  async (t) => {
    const pipe = join(temporaryFolder(t), 'pipe');
    execFileSync('mkfifo', [pipe]);
    const fd = openSync(pipe, constants.O_RDWR | constants.O_NONBLOCK);
    t.after(() => closeSync(fd));
    const eventLog: number[] = [];
    let dropped = 0;
    const output = new LogOutput((lines) => eventLog.push(lines), fd);
    output.onDropped = () => dropped++;

    const count = 30_000;
    for (let line = 0; line < count; line++) output.write(`${String(line).padStart(99)}\n`);
    assert.ok(dropped > 0 && dropped < count);
    assert.deepEqual(eventLog, []);

    const buffer = Buffer.alloc(65_536);
    let text = '';
    await until(() => {
      try {
        text += buffer.toString('latin1', 0, readSync(fd, buffer));
      } catch {
        // The pipe is empty until the next lines are written.
      }
      return text.length === (count - dropped) * 100;
    }, 'all lines that were not dropped have arrived');
    assert.deepEqual(
      text.trimEnd().split('\n').map(Number),
      Array.from({ length: count - dropped }, (_, line) => line),
    );
    await until(() => eventLog.length > 0, 'the dropped lines are reported');
    assert.deepEqual(eventLog, [dropped]);
  },
);
