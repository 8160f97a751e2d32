import { existsSync } from 'node:fs';
import { NotInstalledError } from '../lib/processes.mjs';
import { nginxVersion, startNginx } from './nginx.mjs';

const MODULE = '/usr/lib/nginx/modules/ngx_nchan_module.so';
const REMEDY = 'run "apt-get install nginx libnginx-mod-nchan"';
const LOCATIONS = `nchan_channel_id bench;
    location = /publish { nchan_publisher http; nchan_message_buffer_length 1000; }
    location = /stream { nchan_subscriber eventsource websocket; nchan_subscriber_first_message newest; }`;
/** Retains what a pushed service does by default. */
const USER_LOCATIONS = `${LOCATIONS.replace('bench', '$arg_user')}
    nchan_message_timeout 1m;`;

/** Nchan, the publish/subscribe module of nginx. Only the scenarios with pages measure it. */
export default {
  name: 'nchan',
  title: 'Nchan',
  client: 'raw socket',

  version() {
    const version = nginxVersion(REMEDY);
    if (!existsSync(MODULE)) throw new NotInstalledError(`${MODULE} is not installed; ${REMEDY}`);
    return `on nginx ${version}`;
  },

  push: {
    stream: '/stream?user=USER',
    single: '/publish?user=USER',
    start: (port) =>
      startNginx(port, {
        main: `load_module ${MODULE};`,
        http: 'nchan_shared_memory_size 512m;',
        server: USER_LOCATIONS,
      }),
  },

  pages: {
    sse: { path: '/stream', greeting: ': hi' },
    ws: { path: '/stream' },

    start: (port) => startNginx(port, { main: `load_module ${MODULE};`, server: LOCATIONS }),

    async publisher(processes, port) {
      const worker = processes.worker('http-publisher');
      await worker.call('open', { port, path: '/publish' });
      return worker;
    },
  },
};
