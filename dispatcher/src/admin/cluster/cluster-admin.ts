import { TrunklineError, writeJson } from '@trunkline/proto/internal';
import type { Actor } from '../../access/role.js';
import type { NodeCalls } from '../../cluster/rpc/node-calls.js';
import type { AdminContext, OperatedCluster } from '../context.js';
import { type Fields, invalid } from '../input.js';
import type { Action, View } from '../operation.js';
import type { ListPart, Lists } from '../query/list.js';
import type { SharedRates } from '../query/rates.js';
import { type HistoryAnswer, mergedHistory } from '../views/history.js';
import { type OverviewPart, overviewOf } from '../views/overview.js';
import { NO_HOME } from '../views/replication-problems.js';
import { summedServices } from '../views/services.js';
import { type SharingPart, sharingOfParts } from '../views/sharing.js';
import { askNodes, memberNames } from './ask-nodes.js';
import { invalidateNodes } from './invalidate-nodes.js';
import { mergedPage } from './merged-list.js';
import { NodeAnswers, type NodeQuery } from './node-answers.js';
import { backupSource, queueNodes, unavailableText } from './queue-nodes.js';
import { reloadNodes } from './reload-nodes.js';

const INVALID_QUERY: readonly string[] = ['PARAMS_INVALID', 'FILTER_INVALID'];

/** A cluster-wide admin query, with the set of nodes that have not responded. */
interface ClusterQuery extends Omit<NodeQuery, 'kind'> {
  readonly missing: Set<string>;
}

/** A validated admin request. */
interface AdminRequest {
  /** Name of the view or action. */
  readonly name: string;
  readonly fields: Fields;
  /** The node that the caller named. */
  readonly node: string | undefined;
  readonly actor: Actor;
}

/**
 * One node's result for the `stream` view: its subscribers, and the stream's details as JSON if the node has the
 * stream.
 */
export type StreamPart = ListPart & { readonly stream?: string };

/**
 * Runs admin views and actions in a cluster, by forwarding each to the responsible node or merging the results of all
 * nodes.
 */
export class ClusterAdmin {
  private readonly own: NodeAnswers;
  private summed = 0;

  constructor(
    private readonly dispatcher: AdminContext,
    private readonly lists: Lists,
    rates: SharedRates,
    private readonly calls: NodeCalls,
  ) {
    this.own = new NodeAnswers(dispatcher, lists, rates, calls);
  }

  close(): void {
    this.own.close();
  }

  private get cluster(): OperatedCluster {
    return this.dispatcher.cluster!;
  }

  /**
   * Runs an action on the responsible node and returns the result as JSON.
   * @throws TrunklineError PARAMS_INVALID, DISCONNECTED, or the action's own error.
   */
  run(action: Action, { name, fields, node, actor }: AdminRequest): Promise<string> {
    if (action.at === 'named' && node === undefined)
      invalid('node is required: session IDs are only unique within a node');
    if (action.at === 'all' && node === undefined)
      return this.runOnAll({ kind: 'do', name, fields, actor: sentActor(actor) });
    if (name === 'reload' && fields.all === true) {
      if (node !== undefined) invalid('all and node cannot be combined');
      const query = { kind: 'do', name, fields: { ...fields, all: false }, actor: sentActor(actor) } as const;
      return reloadNodes(this.dispatcher, (each) => this.ask(each, query), fields.dryRun === true).then(JSON.stringify);
    }
    const home = this.homeOf(action, fields);
    if (
      (name === 'declareQueue' || name === 'planQueue') &&
      (this.dispatcher.configuration.cluster?.home === undefined || (node ?? home) !== home)
    ) {
      invalid(
        'queues must be declared on the node named by "cluster.home", because the other nodes look for them there',
      );
    }
    return this.ask(this.known(node) ?? home, { kind: 'do', name, fields, actor: sentActor(actor) });
  }

  /** Runs an action on every node. Returns the sums of their counts, and the nodes that did not confirm the action. */
  private async runOnAll(query: NodeQuery): Promise<string> {
    const { cluster } = this;
    if (query.name === 'invalidate') {
      const id = query.fields.id || Math.floor(this.dispatcher.core.context.random.next() * Number.MAX_SAFE_INTEGER);
      const named = { ...query, fields: { ...query.fields, id } };
      return summed(
        await invalidateNodes(this.dispatcher, query.fields.code as number, (node) => this.ask(node, named)),
        [],
      );
    }
    // A lost node may only be partitioned, and then returns with its state.
    const missing = new Set(cluster.nodes().flatMap(({ node, state }) => (state === 'lost' ? [node] : [])));
    const answers = await askNodes(this.dispatcher, memberNames(cluster), missing, (node) =>
      this.ask(node, query).catch((error) => {
        // The local node reports an invalid request. Another node that rejects it has another version or configuration.
        if (node === cluster.self || !(error instanceof TrunklineError)) throw error;
        return undefined;
      }),
    );
    return summed([...answers.values()] as string[], missing);
  }

  /**
   * Returns a view as JSON, from one node or merged from all nodes.
   * @throws TrunklineError PARAMS_INVALID, DISCONNECTED, or the view's own error.
   */
  async show(view: View, { name, fields, node, actor }: AdminRequest, every?: number): Promise<string> {
    // Numeric stream IDs differ between nodes, so a query by ID goes to a single node.
    if (node !== undefined || view.part === undefined || fields.line !== undefined) {
      const isLocal = view.isLocal?.(this.dispatcher, fields) === true;
      return this.ask(this.known(node) ?? (isLocal ? this.cluster.self : this.homeOf(view, fields)), {
        kind: 'show',
        name,
        fields,
        every,
        ...(view.byRole && { actor: sentActor(actor) }),
      });
    }
    const missing = new Set<string>();
    const asked = queueNodes(this.dispatcher.homes);
    const members = await this.whole({ name, fields, every, missing });
    const unavailable = name === 'queues' || name === 'services' ? this.unavailableQueues(asked, missing) : '';
    // A client would take a shorter list for the truth, and conclude that a backlog is gone.
    if (name === 'queues' && unavailable !== '')
      throw new TrunklineError('DISCONNECTED', unavailable, { retryable: true });
    const rest = JSON.stringify({ missing: [...missing], ...(unavailable !== '' && { unavailable }) });
    return `{${members},${rest.slice(1)}`;
  }

  /**
   * Explains which queues a merged list lacks, or returns an empty string.
   * @param asked The nodes that stored queues when the query began.
   */
  private unavailableQueues(asked: readonly string[], missing: ReadonlySet<string>): string {
    const { homes } = this.dispatcher;
    const now = queueNodes(homes);
    const members = memberNames(this.cluster);
    const absent = now.filter((node) => missing.has(node) || !members.includes(node));
    if (absent.length > 0) return unavailableText(homes, absent);
    return now.join() === asked.join() ? '' : 'the queues have moved to another node during the request';
  }

  private homeOf({ at, right }: Action | View, { code }: Fields): string {
    const { dispatcher } = this;
    const copy = right === 'backup' ? backupSource(this.cluster.nodes(), dispatcher.homes.listed) : undefined;
    if (copy !== undefined) return copy;
    const home =
      at === 'queue' ? dispatcher.homeOf(code as number) : at === 'broker' ? dispatcher.homes.main : undefined;
    return home ?? this.cluster.self;
  }

  private known(node: string | undefined): string | undefined {
    const names = memberNames(this.cluster);
    return node === undefined || names.includes(node)
      ? node
      : invalid(`unknown node ${node}; the nodes are ${names.join(', ')}`);
  }

  private ask(node: string, question: NodeQuery): Promise<string> {
    if (node === this.cluster.self) return this.own.answer(question);
    if (node === this.dispatcher.homes.anyHome)
      return Promise.reject(new TrunklineError('DISCONNECTED', NO_HOME, { retryable: true }));
    return this.calls.callWithText(node, 'admin', writeJson(question)!);
  }

  private async part<Part>(node: string, { name, every }: ClusterQuery, fields: Fields): Promise<Part> {
    const asHome = node === this.dispatcher.homes.main && (name === 'queues' || name === 'services');
    try {
      return JSON.parse(await this.ask(node, { kind: 'part', name, fields, every, asHome })) as Part;
    } catch (error) {
      // The local node gets the same query and reports it if it is invalid. Another node that rejects a valid query runs
      // a version without that view or field, and counts as missing. Only a cursor can be invalid on one node alone.
      const isRejected = error instanceof TrunklineError && INVALID_QUERY.includes(error.code);
      if (!isRejected || node === this.cluster.self || typeof fields.after === 'string') throw error;
      throw new TrunklineError('UNKNOWN_SERVICE', `node ${node} does not support this query: ${error.message}`);
    }
  }

  /** Merges the results of all nodes and returns the JSON fields without the enclosing braces. */
  private async whole(question: ClusterQuery): Promise<string> {
    const { dispatcher } = this;
    const { name, fields, missing } = question;
    const nodes = memberNames(this.cluster);
    const parts = <Part>() => askNodes(dispatcher, nodes, missing, (node) => this.part<Part>(node, question, fields));
    if (name === 'overview') {
      return writeJson(overviewOf(dispatcher, [...(await parts<OverviewPart>()).values()], missing))!.slice(1, -1);
    }
    if (name === 'history') {
      const found = await parts<HistoryAnswer>();
      // A lost node takes its history with it, so the sums before the loss are too low.
      for (const { node, state } of this.cluster.nodes()) if (state === 'lost') missing.add(node);
      return writeJson(mergedHistory([...found.values()]))!.slice(1, -1);
    }
    if (name === 'sharing') {
      const found = [...(await parts<SharingPart>()).values()];
      return writeJson(await sharingOfParts(dispatcher, fields.code as number, found))!.slice(1, -1);
    }
    if (name === 'services') {
      const rows = await askNodes(dispatcher, nodes, missing, (node) => this.allRows(node, question));
      return this.lists.pageOf(
        name,
        summedServices([...rows.values()].flat()),
        { ...fields, rates: false, summed: ++this.summed },
        question.every !== undefined,
      );
    }
    let found = new Map<string, StreamPart>();
    const page = await mergedPage(nodes, fields, async (asked) => {
      found = await askNodes(dispatcher, [...asked.keys()], missing, (node) =>
        this.part<StreamPart>(node, question, asked.get(node)!),
      );
      return found;
    });
    return name === 'stream' ? `"stream":${streamOf([...found.values()], fields)},${page}` : page;
  }

  private async allRows(node: string, question: ClusterQuery): Promise<string[]> {
    let rows: string[] = [];
    for (;;) {
      const fields = { rates: question.fields.rates, after: rows.length, limit: 10_000 };
      const { items, more } = await this.part<ListPart>(node, question, fields);
      rows = rows.concat(items);
      if (!more || items.length === 0) return rows;
    }
  }
}

/**
 * Combines the rows that several nodes report for one stream. Subscriber and delivery counts are summed, and the other
 * fields come from the node that subscribes to the provider.
 * @throws TrunklineError PARAMS_INVALID if no node has the stream.
 */
function streamOf(parts: readonly StreamPart[], { code }: Fields): string {
  const rows = parts.flatMap(({ stream }) => (stream === undefined ? [] : [JSON.parse(stream) as Fields]));
  const row = rows.find(({ node, owner }) => node === owner) ?? rows[0];
  if (row === undefined) invalid(`no stream has the code ${String(code)} and these params`);
  const sum = (name: string) => rows.reduce((all, each) => all + (each[name] as number), 0);
  return JSON.stringify({ ...row, subscribers: sum('subscribers'), messagesOut: sum('messagesOut') });
}

/** Adds up the counts in the nodes' results. */
function summed(answers: readonly string[], missing: Iterable<string>): string {
  const sums: Record<string, number> = {};
  for (const answer of answers) {
    for (const [name, count] of Object.entries<number>(JSON.parse(answer))) sums[name] = (sums[name] ?? 0) + count;
  }
  return JSON.stringify({ ...sums, missing: [...missing].sort() });
}

function sentActor({ name, role }: Actor): NodeQuery['actor'] {
  return { name, role: role.forAdminAction() };
}
