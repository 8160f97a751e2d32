import { isObject } from '../../../options/json.js';
import type { Document } from '../document.js';
import { reportsError } from '../error-objects.js';
import { compileMatch } from '../pointer.js';
import type { Item, Misfit, Selector } from '../selector.js';
import type { SourceStatistics } from '../source.js';
import type { FeedService } from './topic-state.js';

const NO_TOPIC =
  'a snapshot names no topic, so it removes no rows; if the topic is outside the items, start "messages.topic" with "$"';

const NO_ROWS =
  'a message matches "snapshot" but has no readable list, so the table keeps its rows; add an error rule, or a module that supplies an empty list';

const EMPTIED =
  'the message {} or null has emptied a table, because it matches "snapshot"; if it is a heartbeat, name the server-sent events that have data in "messages.event", or add a condition to "snapshot"';

const isBlank = (value: unknown): boolean => value === null || (isObject(value) && Object.keys(value).length === 0);

/** A message that the service declares to be a snapshot, or the start of one. */
export interface Snapshot {
  readonly isWhole: boolean;
  readonly items: readonly (Item | Misfit)[];
  /** The keys in the message, for each topic that it concerns. */
  readonly keys: ReadonlyMap<string, ReadonlySet<string>>;
}

/** Recognizes the messages that `snapshot` and `snapshotStart` describe. */
export class Snapshots {
  count = 0;
  /** Whether the feed sends its topics without subscribe messages. */
  isUnasked = true;
  /** Whether a message has matched `snapshotStart`. */
  hasStarted = false;
  private hasHadItems = false;
  private readonly isWhole;
  private readonly isStart;
  private readonly matches;

  /** @param allTopics Returns the topics that a start without any topic concerns. */
  constructor(
    private readonly service: FeedService,
    private readonly statistics: SourceStatistics,
    private readonly allTopics: () => string[],
  ) {
    const { when, snapshot, snapshotStart } = service.messages ?? {};
    this.matches = compileMatch(when);
    this.isWhole = snapshot && compileMatch(snapshot);
    this.isStart = snapshotStart && compileMatch(snapshotStart);
  }

  /** @param selected What has been selected from the message, or undefined if it has no list. */
  of(document: Document, selected: Snapshot['items'] | undefined, selector: Selector): Snapshot | undefined {
    const { value } = document;
    this.hasHadItems ||= selected !== undefined && selected.length > 0;
    const isDeclaredWhole = this.isWhole?.(value) === true;
    const isStart = this.isStart?.(value) === true;
    if (!(isDeclaredWhole || isStart) || !this.matches(value)) return undefined;
    // A snapshot removes the rows that it omits anyway, and its marker may be an item that `where` excludes.
    const items = selected?.filter((item) => !('isExcluded' in item));
    const isWhole = isDeclaredWhole && items !== undefined;
    const rows = items?.filter((item): item is Item => !('problem' in item)) ?? [];
    // Neither an error nor unreadable items state that the table is empty.
    if (isWhole ? rows.length === 0 && (items.length > 0 || reportsError(value)) : !isStart) {
      this.statistics.advise(NO_ROWS);
      return undefined;
    }
    this.count++;
    this.hasStarted ||= !isWhole;
    const hasTopics = this.service.topic !== undefined;
    const named = hasTopics ? [...selector.topicsOf(document), ...rows.flatMap(({ topic }) => topic ?? [])] : [''];
    const names = new Set(named.length > 0 || isWhole ? named : this.allTopics());
    if (names.size === 0) this.statistics.advise(NO_TOPIC);
    // Only the user knows whether the feed lists its rows in an object.
    else if (isWhole && this.hasHadItems && rows.length === 0 && isBlank(value))
      this.statistics.advise(EMPTIED, this.service.code);
    const keys = new Map([...names].map((name) => [name, new Set<string>()]));
    for (const { topic = '', key } of rows) keys.get(hasTopics ? topic : '')?.add(key);
    // A marker without a key is not a lost row.
    return { isWhole, keys, items: selector.selection.each === undefined ? rows : (items ?? []) };
  }
}
