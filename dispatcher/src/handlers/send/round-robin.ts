import type { SendHandler } from '../handlers.js';

/** Selects providers in round-robin order, one per request. */
export function roundRobin(): SendHandler {
  let next = 0;
  return {
    choose: (_request, up) => [up[next++ % up.length]!],
  };
}
