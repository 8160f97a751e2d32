import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import type { AdminContext } from '../admin/context.js';
import { EventLoopDelay } from './event-loop-delay.js';
import { Metrics } from './metrics.js';
import { joinMetrics, label, type MetricSample, MetricsText } from './metrics-text.js';

/**
 * Name of the metrics label that identifies a cluster node. It cannot be `node`, because that label already holds the
 * Node.js version.
 */
const NODE_LABEL = 'dispatcher';
const NO_REQUEST = new Uint8Array(0);

/** Serves a dispatcher's metrics to its own HTTP listener and to the other cluster nodes. */
export class Scrapes {
  private readonly delay = new EventLoopDelay();
  private readonly metrics: Metrics;
  /** The scrape in progress. Concurrent requests share its result. */
  private pending: Promise<string> | undefined = undefined;

  constructor(private readonly dispatcher: AdminContext) {
    this.metrics = new Metrics(dispatcher, this.delay);
    // Compressed metrics are small enough to cross a full link in time.
    dispatcher.nodeServices?.calls.serve('metrics', async () => promisify(gzip)(await this.own()));
  }

  own(): Promise<string> {
    this.pending ??= this.metrics.render().finally(() => {
      this.pending = undefined;
    });
    return this.pending;
  }

  /** Returns the metrics of all responding nodes, with each sample labelled by node name. */
  async ofCluster(): Promise<string> {
    const { cluster, nodeServices } = this.dispatcher;
    if (cluster === undefined || nodeServices === undefined) return this.own();
    const { askNodes, memberNames } = await import('../admin/cluster/ask-nodes.js');
    const nodes = memberNames(cluster);
    const texts = await askNodes(this.dispatcher, nodes, new Set(), async (node) => {
      if (node === cluster.self) return this.own();
      const reply = await nodeServices.calls.call(node, 'metrics', NO_REQUEST);
      return new TextDecoder().decode(await promisify(gunzip)(reply));
    });
    const answers = new MetricsText();
    const samples = nodes.map((node): MetricSample => [label(NODE_LABEL, node), texts.has(node) ? 1 : 0]);
    answers.add(
      'trunkline_node_scraped',
      'gauge',
      '1 if the metrics of the cluster node are included in this scrape, otherwise 0.',
      samples,
    );
    return joinMetrics([...texts].map(([node, text]) => [label(NODE_LABEL, node), text])) + answers.toString();
  }

  close(): void {
    this.delay.close();
  }
}
