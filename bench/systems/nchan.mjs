import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { findProgram, NotInstalledError, scratch, startServer } from '../lib/processes.mjs';

const MODULE = '/usr/lib/nginx/modules/ngx_nchan_module.so';
const REMEDY = 'run "apt-get install nginx libnginx-mod-nchan"';

/** Nchan, the publish/subscribe module of nginx. Only the `sse` scenario measures it. */
export default {
  name: 'nchan',
  title: 'Nchan',
  client: 'raw socket',

  version() {
    const { stderr } = spawnSync(findProgram('nginx', REMEDY), ['-v'], { encoding: 'utf8' });
    if (!existsSync(MODULE)) throw new NotInstalledError(`${MODULE} is not installed; ${REMEDY}`);
    return `on nginx ${/\d+\.\d+\.\d+/.exec(stderr)?.[0] ?? 'unknown'}`;
  },

  sse: {
    path: '/stream',
    greeting: ': hi',

    async start(port) {
      const folder = mkdtempSync(join(scratch(), 'nchan-'));
      const file = join(folder, 'nginx.conf');
      writeFileSync(file, configuration(port));
      return startServer('nchan', findProgram('nginx'), ['-p', folder, '-e', 'stderr', '-c', file], { port });
    },

    async publisher(processes, port) {
      const worker = processes.worker('http-publisher');
      await worker.call('open', { port, path: '/publish' });
      return worker;
    },
  },
};

/** nginx runs as a single process, like the dispatcher, so that one process ID covers its CPU time and memory. */
function configuration(port) {
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  return `load_module ${MODULE};
daemon off;
master_process off;
pid nginx.pid;
events { worker_connections 11000; }
http {
  access_log off;
  ${temporary.join('\n  ')}
  server {
    listen 127.0.0.1:${port};
    keepalive_timeout 1h;
    keepalive_requests 1000000;
    nchan_channel_id bench;
    location = /publish { nchan_publisher http; nchan_message_buffer_length 1000; }
    location = /stream { nchan_subscriber eventsource; nchan_subscriber_first_message newest; }
  }
}
`;
}
