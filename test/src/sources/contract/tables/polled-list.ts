import type { OpenResponse } from '../../../../../dispatcher/dist/sources/process/network/transport.js';
import type { SimProcess } from '../../../support/simulated-runtime.js';
import { systemError } from '../upstream/pipe.js';
import type { Model, Row } from './model.js';
import { API, bodyOf, FAULTS, PAGE, responseOf, SELECTION, Upstream } from './upstream.js';

const PAGE_SIZE = 5;
const JSON_TYPE = { 'content-type': 'application/json' };

export const PAGINGS = {
  list: { path: '/rows' },
  'Link header': { path: '/rows' },
  offset: { path: '/rows?from={$cursor}', next: { offset: 0 } },
  cursor: { path: '/rows?from={$cursor}', next: { cursor: '/next', more: '/more' } },
};

/** The pages that a runner has received since it last began with the first. */
interface Pass {
  /** The version of the upstream at the first page. */
  readonly version: number;
  readonly ids: Set<string>;
  isComplete: boolean;
}

/** Serves the rows in pages that are counted from the start, so that each change can move rows between them. */
export class PolledList extends Upstream {
  readonly options;
  private readonly order: (a: Row, b: Row) => number;
  private readonly hasEtags: boolean;
  private readonly hasNext: boolean;
  private readonly passes: Pass[] = [];
  /** The number of passes before the last restart. */
  private earlier = 0;

  constructor(
    model: Model,
    private readonly paging: keyof typeof PAGINGS,
  ) {
    super(model);
    const { dice } = model.world;
    const source = { name: 'upstream', every: '2s', each: '/rows/*', ...SELECTION, ...PAGINGS[paging] };
    this.order = dice.chance(0.5) ? (a, b) => b.version - a.version : (a, b) => (a.id < b.id ? -1 : 1);
    this.hasEtags = dice.chance(0.5);
    // A list that may gain pages is requested without an ETag.
    const isSinglePage = paging === 'list' && this.hasEtags && dice.chance(0.5);
    this.options = { shared: API, source: { ...source, ...(isSinglePage && { next: 'none' }) } };
    this.hasNext = 'next' in this.options.source;
  }

  ioOf(runner: SimProcess) {
    return { transport: this.transportOf(runner, (url, headers) => this.answer(url, headers['if-none-match'])) };
  }

  override restarted(): void {
    super.restarted();
    this.earlier = this.passes.length;
  }

  /** A row can slip between the pages of any pass, so only two in a row can hide it. */
  override hasHidden(id: string): boolean {
    const last = this.passes.filter(({ isComplete }) => isComplete).slice(-2);
    return last.length === 2 && last.every(({ ids }) => !ids.has(id));
  }

  private answer(url: URL, etag: string | undefined): OpenResponse | undefined {
    const { model, paging } = this;
    const all = model.rows.sort(this.order);
    const from = Number(url.searchParams.get('from'));
    const to = paging === 'list' ? all.length : from + PAGE_SIZE;
    const rows = all.slice(from, to);
    const more = paging === 'offset' ? rows.length > 0 : to < all.length;
    const textOf = (part: Row[], more: boolean) =>
      JSON.stringify({ rows: part, ...(paging === 'cursor' && { more, next: more ? to : null }) });
    const text = textOf(rows, more);
    const half = rows.slice(0, Math.floor(rows.length / 2));
    // With `next`, the pages are declared to be ranges.
    const isRangeFault = !this.hasNext && half.length > 0;
    switch (this.drawFault(FAULTS.filter((fault) => fault !== 'status 206' || isRangeFault))) {
      case 'status 206': {
        const range = `items ${from}-${from + half.length - 1}/${all.length}`;
        return responseOf(206, { ...JSON_TYPE, 'content-range': range }, bodyOf(textOf(half, false)));
      }
      case 'status 202':
        return responseOf(202, JSON_TYPE, bodyOf(textOf(half, false)));
      case 'truncated gzip':
        return responseOf(200, JSON_TYPE, this.truncated(text));
      case 'HTML page':
        return responseOf(model.world.dice.pick([200, 502]), { 'content-type': 'text/html' }, bodyOf(PAGE));
      case 'status 404':
        return responseOf(404, JSON_TYPE, bodyOf('{"rows":[]}'));
      case 'status 503':
        return responseOf(503, JSON_TYPE, bodyOf('{"rows":[]}'));
      case 'reset':
        return responseOf(200, JSON_TYPE, bodyOf(text.slice(0, text.length / 2), systemError('ECONNRESET')));
      case 'no answer':
        return undefined;
    }
    this.served(from, rows, !more);
    const headers = {
      ...JSON_TYPE,
      ...(paging === 'Link header' && more && { link: `<${url.origin}/rows?from=${to}>; rel="next"` }),
      ...(this.hasEtags && { etag: `"${Buffer.from(text).toString('base64url')}"` }),
    };
    if (etag === undefined || etag !== headers.etag) return responseOf(200, headers, bodyOf(text));
    model.count('status 304');
    return responseOf(304, headers, bodyOf(''));
  }

  private served(from: number, rows: readonly Row[], isLast: boolean): void {
    const { model, passes } = this;
    if (from === 0) passes.push({ version: model.version, ids: new Set(), isComplete: false });
    const pass = passes.at(-1);
    if (pass === undefined) return;
    for (const { id, state } of rows) if (state === 'open') pass.ids.add(id);
    pass.isComplete = isLast;
    if (!isLast) return;
    if (model.rows.some(({ id, state, version }) => state === 'open' && version <= pass.version && !pass.ids.has(id)))
      model.count('rows that slipped between pages');
    if (
      passes.slice(this.earlier).filter(({ isComplete, version }) => isComplete && version === model.version).length >=
      2
    )
      model.settle();
  }
}
