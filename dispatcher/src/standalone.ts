import { Type } from '@trunkline/proto/internal';
import type { Cluster } from './cluster/cluster.js';

/** The `Cluster` of a dispatcher without a `cluster` configuration: all streams and queues are local. */
export const standalone: Cluster = {
  router: undefined,
  services: undefined,
  queues: undefined,
  listen: [],
  isMember: true,
  isClaiming: false,
  exclusion: undefined,
  prepare: () => undefined,
  open() {},
  leave: () => undefined,
  async close() {},
  checkReload() {},
  reloaded() {},
  turnsAway: () => false,
  authenticate: () => undefined,
  admissionFor: () => undefined,
  hasQueue: () => false,
  mayBeRemoteQueue: () => false,
  control(peer, type) {
    // Ignore AGAIN, which clients may send to any dispatcher. SHARE and POSITION are valid only between cluster nodes
    // and count as protocol errors.
    if (type !== Type.AGAIN) peer.session.countFault('unexpected');
  },
  data: () => false,
  wake() {},
  dropIfNode: () => false,
  closed() {},
};
