import { TrunklineError, writeJson } from '@trunkline/proto/internal';
import type { Right } from '../access/role.js';
import { actions } from './actions/index.js';
import type { InvalidationFacts } from './actions/invalidate.js';
import { auditTarget } from './audit-target.js';
import { auditSubjectOf, authorize, type Caller, callerAtQueue, checkUnfiltered, may, operatorOf } from './caller.js';
import type { ClusterAdmin } from './cluster/cluster-admin.js';
import type { AdminContext } from './context.js';
import { type Fields, type Inputs, invalid, readInputs } from './input.js';
import { LiveViews, type Watcher } from './live-views.js';
import type { Action, View } from './operation.js';
import { Lists, subjectOf } from './query/list.js';
import { type LiveRates, SharedRates } from './query/rates.js';
import { ResultSetCache } from './query/result-set.js';
import { RepeatedQueries } from './repeated-queries.js';
import { views } from './views/index.js';
import { followCaller } from './watching-caller.js';
import { shortName } from './words.js';

export { actions } from './actions/index.js';
export type { Caller } from './caller.js';
export type { Watcher } from './live-views.js';
export { views } from './views/index.js';

/**
 * Minimum refresh interval of a live view, in milliseconds.
 * @limit Interval of a live view | At least {ms} | `PARAMS_INVALID`
 */
const MIN_EVERY = 250;

/** Schema of the `every` parameter, which makes the dispatcher resend an admin view at a fixed interval. */
export const everyInput = {
  every: {
    description: 'Send the view repeatedly at this interval, such as "1s". The minimum is 250ms.',
    type: 'string',
    pattern: '^[1-9][0-9]{0,5}(ms|s|m)$',
  },
} as const satisfies Inputs;

/** Schema of the `node` parameter, which directs an admin request to one cluster node. */
export const nodeInput = {
  node: {
    description: 'Target node in a cluster. Defaults to all nodes, or to the node that hosts the requested object.',
    type: 'string',
    pattern: '^[A-Za-z0-9_-]{1,255}$',
  },
} as const satisfies Inputs;

/**
 * The admin API behind service code 0, the HTTP API and the CLI. The `views` and `actions` tables define its
 * operations.
 */
export class Admin {
  private readonly resultSets: ResultSetCache;
  private readonly lists: Lists;
  private readonly live: LiveViews;
  private readonly rates = new SharedRates();
  private readonly repeated = new RepeatedQueries();
  private cluster: ClusterAdmin | undefined = undefined;
  /** Counter that gives each caller-specific live view a unique key, so that the view is not shared. */
  private personal = 0;

  constructor(private readonly dispatcher: AdminContext) {
    this.resultSets = new ResultSetCache(dispatcher.core);
    this.lists = new Lists(dispatcher, this.resultSets);
    this.live = new LiveViews(dispatcher.core);
  }

  /** Makes views and actions cover all nodes of the cluster. */
  useCluster(create: (context: AdminContext, lists: Lists, rates: SharedRates) => ClusterAdmin): void {
    this.cluster = create(this.dispatcher, this.lists, this.rates);
  }

  /**
   * Handles `{"show": VIEW, …}` or `{"do": ACTION, …}` and returns the result as JSON.
   * @throws TrunklineError PARAMS_INVALID, FILTER_INVALID, UNAUTHENTICATED, FORBIDDEN, or the action's own error.
   */
  async ask(caller: Caller, params: unknown, facts?: InvalidationFacts): Promise<string> {
    const { dispatcher } = this;
    const given = fieldsOf(params);
    const action = find(actions, given.do);
    if (action !== undefined) {
      // Providers invalidate with every write, so their successes would displace everything else in the audit log.
      const audited = facts === undefined ? action : { ...action, auditsOnlyFailures: true as const };
      return this.audited(caller, audited, given, async () => {
        const isOpen = caller.principal !== undefined && action.isOpenTo?.(caller.principal.role, given);
        const acting = action.right === 'queues' && action.at === 'queue' ? callerAtQueue(caller, given.code) : caller;
        authorize(acting, isOpen ? undefined : action.right);
        if (dispatcher.exclusion !== undefined && action.right === 'queues')
          throw new TrunklineError('SHUTTING_DOWN', dispatcher.exclusion);
        const actor = operatorOf(acting, action.right);
        if (action.ignoresFilter === true) checkUnfiltered(actor.role, action.right);
        action.check?.(given);
        const [fields, node] = [{ ...readInputs(action.inputs, given), ...facts }, this.nodeOf(given)];
        return (
          this.cluster?.run(action, { name: given.do as string, fields, node, actor }) ??
          writeJson(await action.run(dispatcher, fields, actor))!
        );
      });
    }
    const open = find(views, given.show);
    if (open?.restrict !== undefined && caller.via === 'session' && !may(caller, open.right))
      return open.restrict(await this.show(caller, open, given), operatorOf(caller, open.right).role);
    const view = this.viewFor(caller, given);
    const show = () => this.show(caller, view, given);
    if (view.personal === true || view.byRole === true) return show();
    return this.repeated.answer(writeJson([given.show, readInputs(view.inputs, given), this.nodeOf(given)])!, show);
  }

  private show(caller: Caller, view: View, given: Fields, live?: LiveRates): Promise<string> {
    const [fields, node] = [readInputs(view.inputs, given), this.nodeOf(given)];
    const actor = operatorOf(caller, view.right);
    const answer =
      this.cluster === undefined || view.personal === true
        ? view.show(this.dispatcher, fields, this.lists, live, { ...actor, caller })
        : this.cluster.show(view, { name: given.show as string, fields, node, actor }, live?.every);
    if (view.byRole !== true) return answer;
    return answer.catch((error) => {
      if (error instanceof TrunklineError && error.code === 'FORBIDDEN')
        this.note(caller, `show ${given.show}`, auditTarget(fields), error.code);
      throw error;
    });
  }

  /** @throws TrunklineError PARAMS_INVALID */
  private nodeOf(given: Fields): string | undefined {
    const { node } = readInputs(nodeInput, given) as { node?: string };
    return node === undefined || this.cluster !== undefined
      ? node
      : invalid(`unknown node ${node}: this dispatcher is not part of a cluster`);
  }

  /**
   * Starts a live view for `{"show": VIEW, "every": TIME, …}` and returns a function that stops the view.
   * @throws TrunklineError PARAMS_INVALID, UNAUTHENTICATED, FORBIDDEN, LIMIT_EXCEEDED
   */
  watch(caller: Caller, params: unknown, watcher: Watcher): () => void {
    const given = fieldsOf(params);
    const view = this.viewFor(caller, given);
    const fields = readInputs(view.inputs, given);
    const every = durationOf(readInputs(everyInput, given).every as string);
    const node = this.nodeOf(given);
    const subject = subjectOf(given.show, fields);
    const rates = this.rates.acquire(subject);
    const isOwn = view.personal === true || view.byRole === true;
    // Build the key under which identical queries share one live view. The fields are in schema order, so the order in
    // the request does not matter.
    const question = writeJson([given.show, every, fields, node, isOwn ? ++this.personal : 0])!;
    const show = () => this.show(caller, view, given, { every, rates });
    let end: (() => void) | undefined;
    try {
      end = this.live.watch(question, every, show, watcher);
    } finally {
      if (end === undefined) this.rates.release(subject);
    }
    const stop = () => {
      if (end !== undefined) this.rates.release(subject);
      end?.();
      end = undefined;
      login?.release();
    };
    const login = followCaller(this.dispatcher, caller, isOwn ? undefined : view.right, (error) => {
      stop();
      watcher.failed(error);
    });
    return stop;
  }

  /** Runs an action and records the caller and the result in the audit log. */
  private async audited(caller: Caller, action: Action, fields: Fields, run: () => Promise<string>): Promise<string> {
    // Use only the inputs that the action accepts, so that an extra field in the request cannot falsify the audit log.
    const inputs = Object.entries(action.inputs).map(([name, input]) => [name, fields[name] ?? input.default]);
    const target = auditTarget(Object.fromEntries(inputs));
    const isOpening = action.isOpening?.(fields) === true;
    const name = `${String(fields.do)}${fields.dryRun === true && !isOpening ? ' (dry run)' : ''}`;
    const at = this.cluster !== undefined && typeof fields.node === 'string' ? ` at ${shortName(fields.node)}` : '';
    const level = action.isRoutine?.(fields) === true ? 'debug' : 'info';
    const note = (result: string) =>
      this.dispatcher.core.audit.noteAction(auditSubjectOf(caller), name, `${target}${at}`.trimStart(), result, level);
    try {
      const answer = await run();
      if (action.auditsOnlyFailures !== true && !isOpening) note('ok');
      return answer;
    } catch (error) {
      note(error instanceof TrunklineError ? error.code : 'HANDLER_FAILED');
      throw error;
    }
  }

  private note(caller: Caller, ...what: [action: string, target: string, result: string]): void {
    this.dispatcher.core.audit.note(auditSubjectOf(caller), ...what);
  }

  /**
   * Checks a permission for reading, and writes a denial to the audit log.
   * @throws TrunklineError UNAUTHENTICATED, FORBIDDEN
   */
  authorize(caller: Caller, right: Right, action: string, target = ''): void {
    try {
      authorize(caller, right);
    } catch (error) {
      this.note(caller, action, target, (error as TrunklineError).code);
      throw error;
    }
  }

  private viewFor(caller: Caller, given: Fields): View {
    const { show } = given;
    const view = find(views, show);
    if (view === undefined) {
      const all = [Object.keys(views).join(', '), Object.keys(actions).join(', ')];
      return invalid(`params must be {"show": VIEW}, one of ${all[0]}, or {"do": ACTION}, one of ${all[1]}`);
    }
    this.authorize(caller, view.right, `show ${String(show)}`, auditTarget(given));
    return view;
  }

  close(): void {
    this.live.close();
    this.resultSets.close();
    this.cluster?.close();
  }
}

/** Whether the params request a view rather than an action. */
export function isView(params: unknown): boolean {
  const given = fieldsOf(params);
  return find(actions, given.do) === undefined && find(views, given.show) !== undefined;
}

/** Whether the params request a reload, which can revoke its own caller. */
export function isReload(params: unknown): boolean {
  const given = fieldsOf(params);
  return given.do === 'reload' && given.dryRun !== true;
}

/** Whether the params request a live view, which is refreshed periodically. */
export function isLive(params: unknown): boolean {
  return isView(params) && fieldsOf(params).every !== undefined;
}

function fieldsOf(params: unknown): Fields {
  return typeof params === 'object' && params !== null ? (params as Fields) : {};
}

function find<T extends Action | View>(table: Readonly<Record<string, T>>, name: unknown): T | undefined {
  return typeof name === 'string' && Object.hasOwn(table, name) ? table[name] : undefined;
}

function durationOf(text: string): number {
  const units: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000 };
  const ms = Number.parseInt(text, 10) * units[text.replace(/^\d+/, '')]!;
  return ms >= MIN_EVERY ? ms : invalid(`every must be at least ${MIN_EVERY}ms, not ${text}`);
}
