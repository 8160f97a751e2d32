import type { SendHandler } from '../handlers.js';
import { all } from './all.js';
import { failover } from './failover.js';
import { hash } from './hash.js';
import { roundRobin } from './round-robin.js';

/** Factories for the built-in send handlers. Each service gets its own instance of a stateful handler. */
export const sendHandlers: Readonly<Record<string, () => SendHandler>> = {
  failover: () => failover,
  roundRobin,
  hash: () => hash,
  all: () => all,
};
