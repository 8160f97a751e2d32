import type { Document } from '../document.js';
import { maxKeysOf, TEXT } from '../outlet.js';
import { type Item, type Misfit, Selector, traceItems } from '../selector.js';
import { SourceError } from '../source.js';
import {
  documentOf,
  type Fetcher,
  isProvisional,
  NO_CONTENT,
  type Page,
  type Pass,
  type PolledService,
} from './fetcher.js';
import type { ListCheck } from './list-check.js';
import type { Poll, Reader } from './poll.js';

/** Turns the responses of polls into the values of their streams. */
export class Results {
  private readonly selectors = new WeakMap<PolledService, Selector>();

  constructor(private readonly fetcher: Pick<Fetcher, 'context' | 'statistics' | 'hooks'>) {}

  /**
   * Returns the pages of each poll, or the reason why the response does not fit. A key of a batch gets one page, which
   * lists its items as they were selected.
   */
  divide(polls: readonly Poll[], pass: Pass): ReadonlyMap<Poll, readonly Page[]> | string {
    const [{ batched, target }] = polls as [Poll];
    // A later pass modifies the pages of its poll, so a second poll gets copies.
    if (batched === undefined)
      return new Map(polls.map((poll, at) => [poll, at === 0 ? pass.pages : pass.pages.map((page) => ({ ...page }))]));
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
    const { pages, problem, version } = poll;
    let documents: Document[] | undefined;
    for (const reader of [...readers]) {
      const { state, service } = reader;
      // A hook that has failed may succeed for the same response.
      const isUnsettled = state.hasDoubts || (state.mismatch !== undefined && this.fetcher.hooks?.has('message'));
      if (pages !== undefined && (reader.version !== version || (pass !== undefined && isUnsettled))) {
        documents ??= pages.map((page) => pass?.documents.get(page) ?? documentOf(page));
        reader.version = version;
        this.read(reader, pages, documents, problem);
      }
      if (service.once && pages !== undefined) {
        if (state.mismatch !== undefined) state.outlet.refuse(state.mismatch);
        // The dispatcher delivers an answer that ends as stale, but does not cache it.
        else
          void state.outlet.complete(
            undefined,
            service.isCached && pages.some(isProvisional)
              ? this.fetcher.statistics.reason('the source answered 202')
              : undefined,
          );
      } else state.outlet.setProblem(problem ?? state.mismatch);
    }
  }

  private read(
    { state, service, listCheck }: Reader,
    pages: readonly Page[],
    documents: readonly Document[],
    problem: string | undefined,
  ): void {
    const { batch, key } = service;
    try {
      if (batch === undefined)
        state.read(
          documents.map((each, at) => this.select(pages[at]!, each, service, listCheck)),
          problem,
        );
      else if (key === undefined && documents[0]!.text === '[]')
        state.fail(`the response has no item for this key${service.where ? ' that matches "where"' : ''}`);
      else
        state.read(
          documents.map(({ value }) => value as Item[]),
          problem,
        );
    } catch (error) {
      state.fail(this.problemOf(error));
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
