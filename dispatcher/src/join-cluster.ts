import { ClusterAdmin } from './admin/cluster/cluster-admin.js';
import type { Admin } from './admin/index.js';
import type { Cluster } from './cluster/cluster.js';
import { type ClusterHost, ClusterNode } from './cluster/cluster-node.js';
import type { ClusterOptions } from './cluster/ports.js';

/** Attaches clustering to a dispatcher and its admin API. Imported on demand, and the only way into the cluster code. */
export function joinCluster(host: ClusterHost, admin: Admin, options: ClusterOptions): Cluster {
  const node = new ClusterNode(host, options);
  admin.useCluster((context, lists, rates) => new ClusterAdmin(context, lists, rates, node.services.calls));
  return node;
}
