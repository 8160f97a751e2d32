import type { SendHandler } from '../handlers.js';

/** Selects the first available provider, in order of preference. */
export const failover: SendHandler = {
  choose: (_request, up) => up.slice(0, 1),
};
