import { decodeParams, Timer, TrunklineError, writeJson } from '@trunkline/proto/internal';
import { AccessRole, type RoleDefinition, UNRESTRICTED } from '../../access/role.js';
import type { NodeCalls } from '../../cluster/rpc/node-calls.js';
import { actions } from '../actions/index.js';
import type { AdminContext } from '../context.js';
import { type Fields, invalid } from '../input.js';
import { type Lists, subjectOf } from '../query/list.js';
import type { Rates, SharedRates } from '../query/rates.js';
import { views } from '../views/index.js';

/** Number of refresh intervals after which the rate data of a live view is discarded if no node polls the view. */
const IDLE_INTERVALS = 3;
const MAX_RETENTION_MS = 3_600_000;

/** An admin request forwarded between nodes. The forwarding node has already checked admin permissions and inputs. */
export interface NodeQuery {
  /** `do` runs an action, `show` returns a view, and `part` returns this node's share of a cluster-wide view. */
  readonly kind: 'do' | 'show' | 'part';
  /** The operator, with the role filter and the virtual host permissions that restrict the request. */
  readonly actor?: { readonly name: string; readonly role: RoleDefinition } | undefined;
  readonly name: string;
  readonly fields: Fields;
  /** Refresh interval of a live view, in milliseconds. */
  readonly every?: number | undefined;
  /** Whether the sender takes this node for the home of the queues, and so relies on its list of them. */
  readonly asHome?: boolean;
}

/** Serves admin requests from all cluster nodes, including the local node. */
export class NodeAnswers {
  /** Trackers of per-second rates for the live views that nodes are polling, one per list. */
  private readonly acquired = new Map<string, { readonly rates: Rates; readonly timer: Timer }>();

  constructor(
    private readonly dispatcher: AdminContext,
    private readonly lists: Lists,
    private readonly rates: SharedRates,
    calls: NodeCalls,
  ) {
    calls.serve('admin', async (bytes) =>
      new TextEncoder().encode(await this.answer(decodeParams(bytes) as NodeQuery)),
    );
  }

  /**
   * Runs a view or action and returns the result as JSON.
   * @throws TrunklineError if the view or action fails.
   */
  async answer({ kind, name, fields, every, asHome, actor: sent }: NodeQuery): Promise<string> {
    const { dispatcher, lists } = this;
    if (dispatcher.core.stopping) throw new TrunklineError('SHUTTING_DOWN', undefined, { retryable: true });
    const isAction = kind === 'do';
    const actor = sent === undefined ? UNRESTRICTED : { name: sent.name, role: new AccessRole(sent.role) };
    if (!Object.hasOwn(isAction ? actions : views, name))
      invalid(`this node does not support ${name}: the nodes run different versions`);
    const { at, right } = (isAction ? actions : views)[name]!;
    const needsQueues = asHome === true || ((at === 'broker' || (at === 'queue' && isAction)) && right !== 'backup');
    if (needsQueues && dispatcher.homes.isStandby)
      throw new TrunklineError(
        'DISCONNECTED',
        'this node is not the home of the queues: if they are moving, try again in a few seconds',
        { retryable: true },
      );
    if (isAction) return writeJson(await actions[name]!.run(dispatcher, fields, actor))!;
    const view = views[name]!;
    const live = every === undefined ? undefined : { every, rates: this.acquireRates(subjectOf(name, fields), every) };
    if (kind === 'show') return view.show(dispatcher, fields, lists, live, actor);
    return JSON.stringify(await view.part?.(dispatcher, fields, lists, live));
  }

  private acquireRates(subject: string, every: number): Rates {
    const { clock, timers } = this.dispatcher.core.context;
    const acquired = this.acquired.get(subject) ?? {
      rates: this.rates.acquire(subject),
      timer: new Timer({ onTimer: () => this.releaseRates(subject) }),
    };
    this.acquired.set(subject, acquired);
    const left = acquired.timer.active ? acquired.timer.deadline - clock.now() : 0;
    timers.start(acquired.timer, Math.max(left, Math.min(MAX_RETENTION_MS, every * IDLE_INTERVALS)));
    return acquired.rates;
  }

  private releaseRates(subject: string): void {
    this.acquired.delete(subject);
    this.rates.release(subject);
  }

  close(): void {
    for (const { timer } of this.acquired.values()) this.dispatcher.core.context.timers.stop(timer);
  }
}
