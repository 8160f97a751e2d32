const SLOT_MS = 5000;
const SLOTS = 12;

/** Counts the requests of a service that ended, or got their first response, in some period. */
export class RequestCounts {
  /** All requests except the cancelled ones. */
  requests = 0;
  /** Requests that failed or stayed unanswered. */
  errors = 0;
  /** The errors that were `HANDLER_FAILED`. */
  thrown = 0;
  /** The errors for which a caller's timeout or a deadline ran out. */
  overdue = 0;
  responses = 0;
  /** The sum of the times to these first responses. */
  waitedMs = 0;
}

export const errorPercentOf = ({ errors, requests }: Pick<RequestCounts, 'errors' | 'requests'>): number =>
  Math.ceil((100 * errors) / Math.max(1, requests));

export const latencyOf = ({ waitedMs, responses }: Pick<RequestCounts, 'waitedMs' | 'responses'>): number =>
  Math.round(waitedMs / Math.max(1, responses));

/** A sliding window of request counts. It needs no timer, so an idle service costs nothing. */
export class LastMinute {
  /** Newest first. */
  private readonly slots: { readonly start: number; readonly counts: RequestCounts }[] = [];

  /** Returns the counts to which an event at this time is added. */
  at(now: number): RequestCounts {
    const { slots } = this;
    if (slots.length === 0 || now - slots[0]!.start >= SLOT_MS) {
      if (slots.length === SLOTS) slots.pop();
      slots.unshift({ start: now, counts: new RequestCounts() });
    }
    return slots[0]!.counts;
  }

  sum(now: number): RequestCounts {
    const sum = new RequestCounts();
    for (const { start, counts } of this.slots) {
      if (now - start >= SLOTS * SLOT_MS) break;
      sum.requests += counts.requests;
      sum.errors += counts.errors;
      sum.thrown += counts.thrown;
      sum.overdue += counts.overdue;
      sum.responses += counts.responses;
      sum.waitedMs += counts.waitedMs;
    }
    return sum;
  }
}
