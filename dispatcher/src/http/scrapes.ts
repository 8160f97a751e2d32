import type { AdminContext } from '../admin/context.js';
import { EventLoopDelay } from './event-loop-delay.js';
import { metricsOf } from './metrics.js';
import { joinMetrics, label, type MetricSample, MetricsText } from './metrics-text.js';

/** Says which node a sample is of. `node` is the version of Node.js in `trunkline_info`. */
const NODE_LABEL = 'dispatcher';

/** The metrics of a dispatcher, for its own HTTP port and for those of the other nodes. */
export class Scrapes {
  private readonly delay = new EventLoopDelay();
  /** The metrics that are being made: whoever asks meanwhile gets the same. */
  private making: Promise<string> | undefined = undefined;

  constructor(private readonly dispatcher: AdminContext) {
    dispatcher.nodeServices?.calls.serveText('metrics', () => this.own());
  }

  own(): Promise<string> {
    this.making ??= metricsOf(this.dispatcher, this.delay).finally(() => {
      this.making = undefined;
    });
    return this.making;
  }

  /** Those of all nodes that answer, each sample with the name of its node. */
  async ofCluster(): Promise<string> {
    const { cluster, nodeServices } = this.dispatcher;
    if (cluster === undefined || nodeServices === undefined) return this.own();
    const { askNodes, memberNames } = await import('../admin/cluster/ask-nodes.js');
    const nodes = memberNames(cluster);
    const texts = await askNodes(this.dispatcher, nodes, new Set(), (node) =>
      node === cluster.self ? this.own() : nodeServices.calls.callWithText(node, 'metrics', ''),
    );
    const answers = new MetricsText();
    const samples = nodes.map((node): MetricSample => [label(NODE_LABEL, node), texts.has(node) ? 1 : 0]);
    answers.add('trunkline_node_scraped', 'gauge', '1 for a member whose metrics are among these, else 0.', samples);
    return joinMetrics([...texts].map(([node, text]) => [label(NODE_LABEL, node), text])) + answers.toString();
  }

  close(): void {
    this.delay.close();
  }
}
