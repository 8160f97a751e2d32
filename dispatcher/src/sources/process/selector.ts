import type { Lenient } from '@trunkline/proto/internal';
import type { HttpServiceDefinition } from '../kinds/http.js';
import { type Document, encodePart } from './document.js';
import { reportsError } from './error-objects.js';
import { compileMatch, type Member, Pointer, scalarText } from './pointer.js';
import type { SourceContext } from './source.js';

/** The options that find data in a response or message. */
export type Selection = Lenient<Partial<HttpServiceDefinition['messages'] & Pick<HttpServiceDefinition, 'missing'>>>;

/** One message for subscribers. `body` is JSON text, or undefined for a tombstone. */
export interface Item {
  readonly topic: string | undefined;
  readonly key: string;
  readonly body: string | undefined;
  /** Whether a module has marked the item as one of a table, from which it can also be removed. */
  readonly isRow?: boolean;
  /** Whether a feed's item fails `where`. It has no body, and only removes its key from a table that has it. */
  readonly isExcluded?: true;
}

/** An item that cannot be delivered. `problem` says what to change. */
export interface Misfit {
  readonly topic: string | undefined;
  readonly problem: string;
  /** Whether the item has no key, and so changes no row. */
  readonly isKeyless?: true;
  /** Whether the whole message cannot be read, as opposed to an item that the options do not fit. */
  readonly isUnreadable?: boolean;
}

export const unreadable = (problem: string): Misfit => ({ topic: undefined, problem, isUnreadable: true });

/** A pointer into an item. `#` is the item's name or index, and a pointer that starts with `$` reads the whole message. */
class Locator {
  readonly pointer: Pointer;

  constructor(readonly text: string) {
    this.pointer = new Pointer(text);
  }

  read(item: Member, root: unknown): unknown {
    return this.text === '#' ? item.name : this.pointer.first(this.text[0] === '$' ? root : item.value);
  }

  /** Whether the pointer selects further values, which `read` leaves out. */
  isAmbiguous(item: Member, root: unknown): boolean {
    return (this.pointer.all(this.text[0] === '$' ? root : item.value)?.length ?? 0) > 1;
  }
}

const locators = (pointers: Selection['key']) => [pointers ?? []].flat().map((text) => new Locator(text));

/** Turns responses and messages into items. */
export class Selector {
  private readonly matches: (message: unknown) => boolean;
  private readonly each: Pointer;
  private readonly isRelevant: (item: unknown) => boolean;
  private readonly isWanted: (item: unknown) => boolean;
  private readonly isRemoved: ((item: unknown) => boolean) | undefined;
  private readonly topic: Locator[];
  private readonly key: Locator[];
  private readonly body: Locator[];
  /** The pointers that can select several values. */
  private readonly ambiguous: Locator[];
  /** Whether the item is the whole message, which then keeps its text. */
  private readonly isWhole: boolean;

  /**
   * @param needsKey Whether an item without a key is a misfit. Otherwise its key is empty.
   * @param isFeed Whether the documents are changes, so that an item which fails `where` cannot simply be omitted.
   */
  constructor(
    readonly selection: Selection,
    private readonly needsKey = false,
    private readonly isFeed = false,
  ) {
    const { when = {}, each = '', where, removed } = selection;
    // A condition inside the items applies to each of them.
    const isInside = ([pointer]: [string, unknown]) => each.includes('*') && pointer.startsWith(`${each}/`);
    const inside = Object.entries(when).filter(isInside);
    this.matches = compileMatch(Object.fromEntries(Object.entries(when).filter((test) => !isInside(test))));
    this.each = new Pointer(each);
    this.isRelevant = compileMatch(
      Object.fromEntries(inside.map(([pointer, value]) => [pointer.slice(each.length), value])),
    );
    this.isWanted = compileMatch(where);
    this.isRemoved = removed && compileMatch(removed);
    this.topic = locators(selection.topic);
    this.key = locators(selection.key);
    this.body = locators(selection.body);
    this.ambiguous = [...this.topic, ...this.key, ...this.body].filter(({ pointer }) => pointer.hasStar);
    this.isWhole = each === '' && !selection.body;
  }

  /**
   * Returns the items of a document, or undefined if it does not match `when` or has no list at `each`.
   * @param hasTopic Selects the topics of interest, so that other items are not encoded.
   */
  select(document: Document, hasTopic?: (topic: string) => boolean): (Item | Misfit)[] | undefined {
    if (!this.matches(document.value)) return undefined;
    const root = this.isWhole ? document.value : document.exact;
    const members = this.each.all(root) ?? (this.selection.missing === 'empty' ? [] : undefined);
    if (members === undefined) return undefined;
    const items: (Item | Misfit)[] = [];
    for (const member of members) {
      if (!this.isRelevant(member.value)) continue;
      const isWanted = this.isWanted(member.value);
      const excluded = isWanted || !this.isFeed ? '' : this.keyOf(member, root);
      if (!isWanted && excluded === '') continue;
      const topic = this.topicOf(member, root);
      if (topic === undefined ? this.topic.length > 0 : hasTopic?.(topic) === false) continue;
      if (isWanted) items.push(this.itemOf(topic, member, root, document));
      else items.push({ topic, key: excluded, body: undefined, isExcluded: true });
    }
    return items;
  }

  /** Whether a message has items, all of which `where` excludes. The options then fit the feed. */
  excludes(document: Document): boolean {
    if (this.selection.where === undefined || !this.matches(document.value)) return false;
    const members = this.membersOf(document);
    return members.length > 0 && !members.some(({ value }) => this.isRelevant(value) && this.isWanted(value));
  }

  /** Returns the elements or members at `each`, before any condition is applied. */
  membersOf({ value }: Document): Member[] {
    return this.each.all(value) ?? [];
  }

  /**
   * Returns the topic whose list at `each` a document states to be empty, or the empty string if there are no topics.
   * Undefined for any other document, and if only the items would name the topic.
   */
  topicOfEmptyList({ value }: Document): string | undefined {
    if (!this.each.hasStar || !this.matches(value) || this.each.all(value)?.length !== 0 || reportsError(value))
      return undefined;
    return this.topic.length === 0 ? '' : this.topicOf({ name: '', value: undefined }, value);
  }

  /** Returns the topics that a message names, also in items that `where` excludes and beside an empty list. */
  topicsOf(document: Document): string[] {
    const members = [...this.membersOf(document), { name: '', value: undefined }];
    return members.flatMap((member) => this.topicOf(member, document.value) || []);
  }

  /** Whether a member has the topic and the key of an item. */
  isItem(member: Member, { value }: Document): boolean {
    if (this.topic.length > 0) return this.topicOf(member, value) !== undefined;
    return this.key.length === 0 || this.keyOf(member, value) !== '';
  }

  /** Returns the part of an item that subscribers receive. */
  bodyOf(member: Member, root: unknown): unknown {
    return this.body.length === 0 ? member.value : this.body[0]!.read(member, root);
  }

  private topicOf(member: Member, root: unknown): string | undefined {
    if (this.topic.length === 1) return scalarText(this.topic[0]!.read(member, root));
    const parts = this.topic.map((locator) => scalarText(locator.read(member, root)));
    return parts.length === 0 || parts.includes(undefined) ? undefined : parts.join(':');
  }

  private itemOf(topic: string | undefined, member: Member, root: unknown, document: Document): Item | Misfit {
    const key = this.keyOf(member, root);
    const isRemoved = this.isRemoved?.(member.value) === true;
    if (key === '' && (isRemoved || (this.needsKey && this.key.length > 0))) {
      return {
        topic,
        problem: `an item has no key at ${this.key.map(({ text }) => text).join(', ') || '"key"'}`,
        isKeyless: true,
      };
    }
    if (isRemoved) return { topic, key, body: undefined };
    const value = this.bodyOf(member, root);
    if (value === undefined) return { topic, problem: `an item has no value at ${this.selection.body}` };
    for (const locator of this.ambiguous)
      if (locator.isAmbiguous(member, root))
        return { topic, problem: `${locator.text} selects several values; move the * to "each"` };
    const body = this.isWhole ? document.text : encodePart(value);
    return body === undefined ? { topic, problem: 'an item is nested too deeply' } : { topic, key, body };
  }

  /** A key that is an object or has several parts is encoded as JSON with sorted names. */
  private keyOf(member: Member, root: unknown): string {
    if (this.key.length === 0) return '';
    const parts = this.key.map((locator) => locator.read(member, root) ?? null);
    if (parts.every((part) => part === null)) return '';
    const key = typeof this.selection.key === 'string' ? parts[0] : parts;
    return scalarText(key) ?? encodePart(key, true) ?? '';
  }
}

export function traceItems({ trace }: SourceContext, items: readonly (Item | Misfit)[] | undefined): void {
  if (trace === undefined) return;
  if (items === undefined) trace('selected', 'nothing: "when" does not match, or there is no list at "each"');
  else if (items.length === 0) trace('selected', 'no items');
  for (const item of items ?? []) {
    const topic = item.topic === undefined ? '' : `topic ${JSON.stringify(item.topic)}, `;
    if ('problem' in item) trace('selected', `${topic}${item.problem}`);
    else {
      const removal = item.isExcluded ? 'fails "where"' : 'removed';
      const change = item.body === undefined ? removal : `body ${item.body}`;
      trace('selected', `${topic}key ${JSON.stringify(item.key)}, ${change}`);
    }
  }
}
