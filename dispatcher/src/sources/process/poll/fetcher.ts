// What a kind of source must supply in order to be polled.
import type { HttpServiceDefinition, HttpSourceDefinition } from '../../kinds/http.js';
import type { Retention } from '../../kinds/kind.js';
import type { BudgetQueue } from '../budget-queue.js';
import { TEXT } from '../declared-body.js';
import { Document, parseDocument } from '../document.js';
import type { Verdict } from '../error-rules.js';
import type { Effect, Repeatable } from '../failures.js';
import type { Hooks } from '../hooks.js';
import type { Selection } from '../selector.js';
import type { SourceParts } from '../source.js';
import type { Target } from './poll.js';

export type PolledService = Omit<Selection, 'topic'> &
  Repeatable &
  Pick<
    HttpServiceDefinition,
    'code' | 'isCached' | 'perUser' | 'every' | 'batch' | 'next' | 'post' | 'saveResults' | 'maxSavedAge'
  > & {
    readonly kind: string;
    readonly maxPages?: number;
    readonly path?: string;
    readonly command?: readonly string[];
    readonly retention?: Retention;
    readonly contractBody?: object | false;
  };

/** One part of a result. */
export interface Page {
  /** JSON text, or plain text after `TEXT`. Empty if the response had no content. */
  readonly text: string;
  /** Set if the text lists the items that a contract's service has saved, which no other service can use. */
  readonly selectedFor?: PolledService;
  /** The status of the HTTP response. The items of a batch have none. */
  readonly status?: number;
  /** Whether an error rule has declared the response to be data. */
  readonly isAccepted?: boolean;
  /** Makes a request for the same page conditional. */
  readonly etag?: string | undefined;
  /** Why the list may continue although no page follows: a Link header, a malformed one, or a range. */
  readonly partial?: 'link' | 'malformed' | 'range' | undefined;
}

/** The requests that fetch one complete result. Each step is paid from the budget. */
export interface Pass {
  readonly pages: readonly Page[];
  /** The documents of the pages that have been parsed already. */
  readonly documents: ReadonlyMap<Page, Document>;
  readonly isComplete: boolean;
  /** Whether the step that has failed asks for a later page, and can be sent again. */
  readonly canRepeat: boolean;
  readonly effect?: Effect;
  /** The interval that the upstream asks for, in ms. */
  readonly minInterval: number;
  /** Sends the next request. Returns a verdict if it has failed. Never rejects. */
  step(): Promise<Verdict | undefined>;
  abort(): void;
}

export interface Fetcher<Service extends PolledService = PolledService> extends SourceParts {
  readonly queue: BudgetQueue;
  /** The options that limit the rate of requests, as the log names them. */
  readonly limitedBy: string;
  readonly limits: Pick<HttpSourceDefinition, 'concurrency' | 'maxUrls' | 'grace' | 'timeout'>;
  /** The instance of the module, once a request has been sent. */
  readonly hooks?: Hooks | undefined;
  /** Creates that instance. */
  loadHooks?(): Promise<unknown>;
  /** Stands for everything in the source that can affect a result, including its credentials. */
  readonly scope?: string;
  /** The scope with which release 1.3.0 saves results, if it differs. */
  readonly formerScope?: string | undefined;
  /**
   * Returns a text that is equal for the streams that begin with the same request.
   * @throws TrunklineError if the params or the key of a batch cannot be used.
   */
  identify(target: Target<Service>, key: string | undefined): string;
  /** Returns a text that is equal for services that follow pages in the same way, or undefined if one follows none. */
  pagingOf?(service: Service): string | undefined;
  /** @param previous The pages of the last pass for the same request. */
  begin(target: Target<Service>, previous: readonly Page[], keys: readonly string[] | undefined): Pass;
}

export const isResponse = ({ selectedFor }: Page): boolean => selectedFor === undefined;

/** Whether the pages of a poll hold the data of a service. */
export const arePagesFor = (service: PolledService, pages: readonly Page[] = []): boolean =>
  pages.some(({ selectedFor = service }) => selectedFor === service);

/** Stands for a response without content, such as a 204. */
export const NO_CONTENT = new Document('null', null);

export function documentOf({ text }: Page): Document {
  if (text === '') return NO_CONTENT;
  return text[0] === TEXT ? new Document(text, text.slice(1)) : parseDocument(Buffer.from(text))!;
}
