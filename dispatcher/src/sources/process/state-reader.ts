import { isObject } from '../../options/json.js';
import type { Document } from './document.js';
import type { Outlet } from './outlet.js';
import { Pointer } from './pointer.js';
import type { Item, Misfit, Selection } from './selector.js';
import type { SourceContext, SourceStatistics } from './source.js';

/** Returns the items of a document, or undefined if it has no list where the service expects one. */
export type Select = (document: Document) => (Item | Misfit)[] | undefined;

export function traceItems({ trace }: SourceContext, items: readonly (Item | Misfit)[] | undefined): void {
  if (trace === undefined) return;
  if (items === undefined) trace('selected', 'nothing: "when" does not match, or there is no list at "each"');
  else if (items.length === 0) trace('selected', 'no items');
  for (const item of items ?? []) {
    const topic = item.topic === undefined ? '' : `topic ${JSON.stringify(item.topic)}, `;
    if ('problem' in item) trace('selected', `${topic}${item.problem}`);
    else
      trace(
        'selected',
        `${topic}key ${JSON.stringify(item.key)}, ${item.body === undefined ? 'removed' : `body ${item.body}`}`,
      );
  }
}

/** Turns the complete responses of a polled source into the state of one stream. */
export class StateReader {
  /** The reason why the last response does not fit the service. */
  mismatch: string | undefined = undefined;
  /** The last values, while the response has several pages. */
  private paged: ReadonlyMap<string, string> | undefined = undefined;
  /** The keys that one pass has missed. They may only have moved to a page that had been read already. */
  private doubted = new Set<string>();
  private skipped = 0;
  private hasHadArray = false;

  constructor(
    readonly outlet: Outlet,
    private readonly selection: Selection,
    private readonly parts: { readonly context: SourceContext; readonly statistics: SourceStatistics },
  ) {}

  /** Whether the next pass must be read even if it is unchanged. */
  get hasDoubts(): boolean {
    return this.doubted.size > 0;
  }

  /**
   * Sends the differences from the previous response.
   * @param problem The reason why the source is unavailable, if it is.
   */
  read(pages: readonly Document[], select: Select, problem?: string): void {
    const values = new Map<string, string>();
    const misfits: Misfit[] = [];
    let duplicate: string | undefined;
    for (const page of pages) {
      const items = select(page);
      traceItems(this.parts.context, items);
      // A response of another shape, such as an error object, must not be taken for an empty list.
      if (items === undefined || this.hasLostItsList(page)) {
        this.fail(`the response has no list at ${this.selection.each}`);
        return;
      }
      // An item can appear on two pages when the list shifts between their requests.
      const keys = new Set<string>();
      for (const item of items) {
        if ('problem' in item) misfits.push(item);
        else if (item.body === undefined) values.delete(item.key);
        else {
          if (keys.has(item.key) && values.get(item.key) !== item.body) duplicate = item.key;
          keys.add(item.key);
          values.set(item.key, item.body);
        }
      }
    }
    if (misfits.length > 0 && values.size === 0) {
      this.fail(misfits[0]!.problem);
      return;
    }
    this.mismatch = undefined;
    if (duplicate !== undefined) this.fail('several items have the same key; list more pointers in "key"');
    this.outlet.setState(this.withDoubted(values, pages.length > 1), problem ?? this.mismatch);
    this.reportSkipped(misfits);
  }

  fail(problem: string): void {
    this.mismatch = this.parts.statistics.failed(problem);
  }

  /** Whether an object stands where an array with items has been. `*` would take its members for the new items. */
  private hasLostItsList({ value }: Document): boolean {
    const { each } = this.selection;
    if (!each?.endsWith('/*')) return false;
    const list = new Pointer(each.slice(0, -2)).first(value);
    this.hasHadArray ||= Array.isArray(list) && list.length > 0;
    return this.hasHadArray && isObject(list);
  }

  private withDoubted(values: Map<string, string>, isPaged: boolean): Map<string, string> {
    const { doubted } = this;
    this.doubted = new Set();
    for (const [key, body] of (isPaged && this.paged) || []) {
      if (values.has(key) || doubted.has(key)) continue;
      this.doubted.add(key);
      values.set(key, body);
    }
    this.paged = isPaged ? values : undefined;
    return values;
  }

  private reportSkipped(misfits: readonly Misfit[]): void {
    if (misfits.length > this.skipped) {
      this.parts.statistics.failed(`${misfits[0]!.problem}, so it is left out; exclude such items with "where"`);
      this.outlet.load.gap();
    }
    this.skipped = misfits.length;
  }
}
