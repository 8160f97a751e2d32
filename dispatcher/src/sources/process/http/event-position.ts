import { hash } from 'node:crypto';
import type { Verdict } from '../error-rules.js';
import type { StoredState } from '../stored-state.js';

/** Number of consecutive rejections of an ID after which the next request omits it. */
const MAX_REJECTIONS = 2;
/** Age after which a saved ID is not used, in ms. A subscriber that comes later does not expect the events since. */
const MAX_SAVED_AGE = 3_600_000;
const MAX_SAVED_ID = 1024;
/** Statuses that say nothing about the ID. */
const UNRELATED = [401, 403, 407, 408, 429];

const digestOf = (text: string) => hash('sha256', text, 'base64url').slice(0, 16);

interface Saved {
  readonly id: string;
  /** Unix time in ms. */
  readonly at: number;
  readonly startsWithValues: boolean;
  readonly selection?: string;
  readonly credentials?: number;
}

/** The `Last-Event-ID` of one event stream, which outlives its connections and its process. */
export class EventPosition {
  id = '';
  /** Whether the server has sent events at once on a request without an ID, as it does to report current values. */
  startsWithValues = false;
  private rejections = 0;
  private failedId: string | undefined = undefined;
  private readonly name: string;
  private readonly selection: string;

  /**
   * @param saved Undefined if no other process can continue the stream.
   * @param request Identifies the stream. It can contain secrets.
   * @param selection The options that shape the values. After a change, the retained values must be fetched again.
   * @param credentials Their fingerprint. An ID belongs to the account that has received it.
   */
  constructor(
    private readonly saved: StoredState | undefined,
    request: string,
    selection = '',
    private readonly credentials = 0,
  ) {
    this.name = `event ${digestOf(request)}`;
    this.selection = digestOf(selection);
  }

  /**
   * Continues from the ID that another process or source has saved. Returns false if there is none.
   * @param needsValues Whether the streams need the values with which the server may begin a response.
   */
  restore(needsValues: boolean): boolean {
    const text = this.saved?.get(this.name);
    if (text === undefined) return false;
    const saved: Saved = JSON.parse(text);
    const { id, at, startsWithValues, selection = this.selection, credentials = this.credentials } = saved;
    if (selection !== this.selection || credentials !== this.credentials) return false;
    if (Date.now() - at > MAX_SAVED_AGE || (needsValues && startsWithValues)) return false;
    this.id = id;
    this.startsWithValues = startsWithValues;
    return true;
  }

  /** Whether another process could continue from here. */
  get isShared(): boolean {
    return this.saved !== undefined && this.id !== '';
  }

  /** The ID for the next request. A rejected ID is kept until a request without it succeeds. */
  get next(): string {
    return this.rejections >= MAX_REJECTIONS ? '' : this.id;
  }

  /** Notes a failure before the first event of a request with this ID. */
  failed(id: string, { action, status, isByRule }: Verdict): void {
    const isRejection = status === undefined ? isByRule : status >= 400 && status <= 500 && !UNRELATED.includes(status);
    // Other failures must not reset the count, or a token that expires between attempts would keep a bad ID for good.
    if (isRejection && action !== 'pause') this.rejections = id === '' ? 0 : this.rejections + 1;
  }

  /** Notes the ID of an event that has been handled. The empty ID forgets the position. */
  advance(id: string): void {
    // A header cannot contain control characters.
    if (/[^\t -~\u0080-\uffff]/.test(id)) return;
    this.id = id;
    this.rejections = 0;
    this.save();
  }

  /** Notes that a hook has failed for an event. Returns true if it has failed for the same event before. */
  isFailingAgain(id: string): boolean {
    const isSame = id === this.failedId;
    this.failedId = id;
    return isSame;
  }

  /** Saves the position again, so that it does not expire while a quiet stream is open. */
  save(): void {
    const { id, startsWithValues, saved, name, selection, credentials } = this;
    const isSaved = id !== '' && id.length <= MAX_SAVED_ID;
    const value: Saved = { id, at: Date.now(), startsWithValues, selection, credentials };
    if (isSaved || saved?.get(name) !== undefined) saved?.set(name, isSaved ? JSON.stringify(value) : undefined);
  }
}
