import { setTimeout as sleep } from 'node:timers/promises';
import type { Workload } from '../app/app.js';
import { call, readEvents, WATCHDOG_MS } from '../app/http.js';
import { attempt, follow, newId, reader, untilTick } from '../app/record.js';
import { DETECTION_MS } from '../app/settings.js';

/** A ring for each user, read by an SDK and by a page. The backend repeats a post until it is accepted. */
export const push: Workload = {
  area: 'push',
  services: () => [
    {
      code: 1301,
      name: 'inbox',
      push: true,
      params: { properties: { user: { type: 'string' } }, required: ['user'] },
      keep: { ring: 1000 },
      linger: '1m',
    },
  ],

  async user({ client, name, signal }, app) {
    const user = newId();
    const inbox = reader('push/inbox', name, { isPushed: true, freshMs: DETECTION_MS }, signal);
    const page = reader('push/page', name, { isPushed: true, freshMs: WATCHDOG_MS }, signal);
    follow(client.subscribe(1301, { params: { user } }), inbox);
    void readEvents(app, `/services/inbox/stream?params.user=${user}`, page, signal);
    const path = `/services/inbox/publish?params.user=${user}`;
    for (let n = 1; !signal.aborted; await sleep(untilTick(1000))) {
      const onFailure = () => {
        for (const each of [inbox, page]) each.unconfirmed(n);
      };
      const post = () =>
        call(app, path, { series: user, n, time: Date.now() }, { hosts: app.settings.pushTo, onFailure });
      if (!(await attempt('push/http-post', newId(), post))) continue;
      inbox.posted(n);
      page.posted(n++);
    }
  },
};
