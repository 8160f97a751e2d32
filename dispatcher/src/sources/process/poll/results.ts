import { DeclaredBody, TEXT } from '../declared-body.js';
import type { Document } from '../document.js';
import { maxKeysOf } from '../outlet.js';
import { type Item, type Misfit, Selector, traceItems } from '../selector.js';
import { SourceError } from '../source.js';
import {
  arePagesFor,
  documentOf,
  type Fetcher,
  NO_CONTENT,
  type Page,
  type Pass,
  type PolledService,
} from './fetcher.js';
import { ListCheck } from './list-check.js';
import type { Poll, Reader } from './poll.js';
import { isExpired, type SavedResults } from './saved-results.js';
import { arrayOf, type Fit, type Selected, selectedOf } from './selected.js';

const ONLY_THIS_PART = 'or set "next" to "none" if this part is enough';
const PARTIAL: Readonly<Record<NonNullable<Page['partial']>, string>> = {
  link: `the response is one page of a list; follow its pages with "each" and, unless it has "once", "key", ${ONLY_THIS_PART}`,
  range: `the response has only a range of the data; follow its pages with "next", ${ONLY_THIS_PART}`,
  malformed: 'the Link header is malformed; set "next" to "none" if the response has no further pages',
};

/** Turns the responses of polls into the values of their streams. */
export class Results {
  private readonly selectors = new WeakMap<PolledService, Selector>();
  /** The latest selection of each stream that saves its items, so that saving does not select them again. */
  private readonly selections = new WeakMap<Reader, Selected>();

  constructor(
    private readonly fetcher: Pick<Fetcher, 'context' | 'statistics' | 'hooks'>,
    private readonly saved: SavedResults,
  ) {}

  /**
   * Returns the pages of each poll, or the reason why the response does not fit. A key of a batch gets one page, which
   * lists its items as they were selected.
   */
  divide(polls: readonly Poll[], pass: Pass): ReadonlyMap<Poll, readonly Page[]> | string {
    const [{ batched, target }] = polls as [Poll];
    if (batched === undefined) return new Map(polls.map((poll) => [poll, pass.pages]));
    const byKey = new Map(polls.map((poll) => [poll.batched!.key, [] as (Item | Misfit)[]]));
    try {
      for (const page of pass.pages) {
        const items = this.select(page, pass.documents.get(page)!, target.service, batched.batch.listCheck);
        for (const item of items) byKey.get(item.topic!)?.push(item);
      }
    } catch (error) {
      return this.problemOf(error);
    }
    // A second page shows the readers that an item may have slipped between pages.
    const more = pass.pages.length > 1 ? [{ text: '[]' }] : [];
    return new Map(polls.map((poll) => [poll, [{ text: JSON.stringify(byKey.get(poll.batched!.key)) }, ...more]]));
  }

  /**
   * Brings readers up to date with the pages and the status of their poll.
   * @param pass The pass that has just fetched the pages.
   */
  deliver(poll: Poll, readers: Iterable<Reader> = poll.readers, pass?: Pass): void {
    const { pages, origin, problem, version } = poll;
    const result = pages && origin && { pages, origin };
    let documents: Document[] | undefined;
    for (const reader of [...readers]) {
      const { state, service } = reader;
      // A hook that has failed may succeed for the same response.
      const isUnsettled = state.hasDoubts || (state.mismatch !== undefined && this.fetcher.hooks?.has('message'));
      const isUnread =
        arePagesFor(service, pages) && (reader.version !== version || (pass !== undefined && isUnsettled));
      if (result !== undefined && isUnread && !isExpired(result.origin, service)) {
        documents ??= result.pages.map((page) => pass?.documents.get(page) ?? documentOf(page));
        reader.version = version;
        const selected = this.selectAll(reader, result.pages, documents);
        if (service.saveResults && service.contractBody !== undefined) this.selections.set(reader, selected);
        state.read(selected, problem, result.origin.isRestored);
        if (state.fit === 'none' && reader.date === undefined) this.fallBack(poll, reader);
      }
      if (result !== undefined && reader.version === version && state.fit !== 'none') {
        reader.date = result.origin.date;
        poll.lastGood.set(service.code, result);
      }
      if (service.once && pages !== undefined) {
        // The dispatcher delivers an answer that ends as stale, but does not cache it.
        const isProvisional = service.isCached && pages[0]!.status === 202 && !pages[0]!.isAccepted;
        const stale = isProvisional ? this.fetcher.statistics.reason('the source answered 202') : undefined;
        if (state.mismatch === undefined) void state.outlet.complete(undefined, stale);
        else state.outlet.rejectAnswer(state.mismatch);
      } else state.outlet.setProblem(problem ?? state.mismatch ?? state.inherited);
    }
  }

  /** Saves the pages of a poll for each service that they fit. The others keep their last good result. */
  save(poll: Poll, services: Iterable<PolledService> = poll.services.values()): void {
    if (poll.pages === undefined) return;
    for (const service of services) {
      if (!service.saveResults || !arePagesFor(service, poll.pages)) continue;
      const declared = DeclaredBody.of(service);
      if (declared === undefined) this.saved.write(poll, service, this.fitOf(poll, service));
      else this.saveItems(poll, service, declared);
    }
  }

  /** The pages have fields that the contract does not declare, so its service saves only what subscribers receive. */
  private saveItems(poll: Poll, service: PolledService, declared: DeclaredBody): void {
    const reader = [...poll.readers].find((each) => each.service === service && each.version === poll.version);
    const selected =
      (reader && this.selections.get(reader)) ?? this.selectAll({ service, listCheck: new ListCheck() }, poll.pages!);
    const items = selected.fit === 'none' ? [] : declared.itemsOf(selected.values);
    const misfits = selected.fit === 'none' ? [] : selected.misfits.map(({ problem }) => ({ problem }));
    this.saved.write(poll, service, items === undefined ? 'ambiguous' : selected.fit, [...(items ?? []), ...misfits]);
  }

  /** Takes the worst verdict of a service's streams, and selects only if none has read the pages. */
  private fitOf({ readers, version, pages }: Poll, service: PolledService): Fit {
    const fits = [...readers]
      .filter((reader) => reader.service === service && reader.version === version)
      .map(({ state }) => state.fit!);
    if (fits.length === 0) return this.selectAll({ service, listCheck: new ListCheck() }, pages!).fit;
    return fits.includes('none') ? 'none' : fits[0]!;
  }

  /** Gives a stream without values the last result that its service could use, from memory or from the saved state. */
  private fallBack(poll: Poll, reader: Reader): void {
    const { service, state } = reader;
    const remembered = poll.lastGood.get(service.code);
    const saved = this.saved.isPending(service) ? undefined : this.saved.read(poll, service);
    const result = remembered && remembered.origin.date >= (saved?.origin.date ?? 0) ? remembered : saved;
    if (result === undefined || isExpired(result.origin, service)) return;
    const selected = this.selectAll(reader, result.pages);
    if (selected.fit === 'none') return;
    reader.date = result.origin.date;
    state.send(selected, poll.problem, result.origin.isRestored);
  }

  private selectAll(
    { service, listCheck }: Pick<Reader, 'service' | 'listCheck'>,
    pages: readonly Page[],
    documents: readonly Document[] = pages.map(documentOf),
  ): Selected {
    const { batch, key } = service;
    try {
      if (pages[0]?.selectedFor !== undefined) {
        const own = documents.find((_, at) => pages[at]!.selectedFor === service);
        if (own === undefined) throw new SourceError('the saved result is from before a reload');
        return selectedOf([own.value as Item[]]);
      }
      if (batch === undefined) {
        const items = documents.map((each, at) => this.select(pages[at]!, each, service, listCheck));
        return key === undefined && service.each !== undefined ? arrayOf(items.flat()) : selectedOf(items);
      }
      if (key === undefined && documents[0]!.text === '[]')
        throw new SourceError(`the response has no item for this key${service.where ? ' that matches "where"' : ''}`);
      return selectedOf(documents.map(({ value }) => value as Item[]));
    } catch (error) {
      return { fit: 'none', mismatch: this.problemOf(error) };
    }
  }

  /** Describes an exception. Even an unexpected one concerns only the response that has caused it. */
  private problemOf(error: unknown): string {
    if (error instanceof SourceError) return error.message;
    const { log, redact } = this.fetcher.context;
    log.error({ failure: 'source', error: redact(String((error as Error).stack)) }, 'failed to process a response');
    return 'the response cannot be processed; see the log';
  }

  /** @throws SourceError if the document does not state the items, which must not be taken for an empty list. */
  private select(page: Page, document: Document, service: PolledService, listCheck: ListCheck): (Item | Misfit)[] {
    const { context, hooks } = this.fetcher;
    const { each, batch } = service;
    if (page.partial !== undefined && service.next !== 'none') throw new SourceError(PARTIAL[page.partial]);
    const selector = this.selectors.get(service) ?? new Selector({ ...service, topic: batch?.at }, true);
    this.selectors.set(service, selector);
    let items: (Item | Misfit)[] | undefined;
    let problem: string | undefined;
    const isList = each !== undefined || (hooks?.has('message') && (batch !== undefined || maxKeysOf(service) > 0));
    // No content is an empty list, or the value null. Plain text has no parts to select.
    if (document === NO_CONTENT && isList) items = [];
    else if (document === NO_CONTENT || document.text[0] === TEXT)
      items = [{ topic: undefined, key: '', body: document.text }];
    else if (hooks?.has('message')) {
      items = hooks.message(document);
      if (items === undefined) problem = 'the hook "message" returned nothing; return [] for an empty list';
    } else {
      items = selector.select(document);
      problem =
        items === undefined
          ? `the response has no list at ${each}`
          : listCheck.problemOf(document, selector, page.isAccepted === true);
    }
    traceItems(context, problem === undefined ? items : undefined);
    if (problem !== undefined) throw new SourceError(problem);
    return items!;
  }
}
