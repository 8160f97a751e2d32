import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { findPrograms, SERVER_PATH } from './requirements.js';
import { until } from './wait.js';

/** Runs a `server` block of the manual on a loopback port, with gzip and the default buffers, until the test ends. */
export async function startNginx(t: TestContext, folder: string, port: number, server: string): Promise<void> {
  // The worker processes run as an unprivileged user.
  chmodSync(folder, 0o755);
  assert.match(server, /listen 8080/);
  const site = server.replace('listen 8080', `listen 127.0.0.1:${port}`);
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  const http = `types { text/html html; text/javascript js; } access_log off; gzip on; gzip_types *; ${temporary.join(' ')}\n${site}`;
  writeFileSync(join(folder, 'nginx.conf'), `daemon off; pid nginx.pid; error_log stderr; events {} http { ${http} }`);
  const args = ['-p', folder, '-e', 'stderr', '-c', 'nginx.conf'];
  const child = spawn(findPrograms('nginx', SERVER_PATH)[0]!, args, { stdio: ['ignore', 'ignore', 'pipe'] });
  let log = '';
  child.stderr.on('data', (chunk) => {
    log += chunk;
  });
  const closed = once(child, 'close');
  t.after(() => child.kill('SIGTERM') && closed);
  const answers = () =>
    fetch(`http://127.0.0.1:${port}/`, { method: 'HEAD' }).then(
      ({ status }) => status < 500,
      () => false,
    );
  await until(answers, `nginx answers on port ${port}`).catch((error) => assert.fail(`${error.message}\n${log}`));
}
