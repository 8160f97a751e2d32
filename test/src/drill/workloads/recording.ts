import type { Workload } from '../app/app.js';
import { call } from '../app/http.js';
import { produce } from '../app/record.js';
import { finish, work } from './jobs.js';

const workload = 'queues/http-recorded';
const USERS = 24;

/** Pushed events of many users, which are recorded in a queue. */
export const recording: Workload = {
  area: 'queues',
  services: () => [
    {
      code: 1302,
      name: 'audit',
      push: true,
      params: { properties: { user: { type: 'string' } }, required: ['user'] },
      record: 4101,
    },
    { code: 4101, name: 'recorded', kind: 'queue' },
  ],

  clients(_, app) {
    let count = 0;
    // Like a post to a queue, a recorded one waits for a home that is restarting.
    const post = (id: string) =>
      call(app, `/services/audit/publish?params.user=${count++ % USERS}&timeout=30s`, { workload, id });
    produce(workload, post, 0, 250);
  },

  worker: async (app) => work(app, await app.client(), { 4101: finish }),
};
