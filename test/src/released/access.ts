import { access as shop } from '../dispatcher/per-user/shop.js';

/** The users of the per-user tests, whose token `backend` may also use and manage queues. */
export const access = {
  ...shop,
  roles: {
    ...shop.roles,
    backend: { subscribe: 'all', provide: 'all', publish: 'all', consume: 'all', admin: ['view', 'queues'] },
  },
};
