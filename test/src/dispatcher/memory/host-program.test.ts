// Needs its own process, whose memory the dispatcher measures.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { InProcessDaemon } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';

test('a host program that fills the memory limit beside a small source refuses no stream', async (t) => {
  const catalogue = new Uint8Array(256 * 2 ** 20);
  const api = createServer((_, response) => response.end(String(catalogue.length))).listen(0, '127.0.0.1');
  t.after(() => api.close().closeAllConnections());
  await once(api, 'listening');
  const services = [1, 2].map((code) => ({ code, source: { name: 'api', path: `/${code}`, every: '1h' } }));
  const { dispatcher } = await InProcessDaemon.start(t, services, {
    http: '127.0.0.1:0',
    memory: { limit: '256MiB' },
    sources: { api: { http: `http://127.0.0.1:${(api.address() as AddressInfo).port}`, budget: '10/s' } },
  });
  const { memory } = dispatcher.core;
  await until(() => memory.underPressure && memory.sources.bytes > 0, 'both processes are measured', 30_000);
  for (const { code } of services) {
    const response = await fetch(`${dispatcher.httpAddress}/services/${code}/value?timeout=30s`);
    assert.equal(response.status, 200, await response.text());
  }
});
