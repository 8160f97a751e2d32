/** Maximum number of evaluations of one query at a time. More than one, so that a slow node or disk delays no other. */
const MAX_RUNNING = 3;

interface Query {
  running: number;
  next: { readonly answer: Promise<string>; start(): void } | undefined;
}

/**
 * Lets identical queries share an evaluation once several are in progress. All evaluations divide the time for background
 * work, so retries would otherwise slow them until none is in time. A shared one starts after its queries have arrived.
 */
export class RepeatedQueries {
  private readonly queries = new Map<string, Query>();

  answer(key: string, evaluate: () => Promise<string>): Promise<string> {
    const query = this.queries.get(key) ?? { running: 0, next: undefined };
    this.queries.set(key, query);
    if (query.running < MAX_RUNNING) return this.run(key, query, evaluate);
    if (query.next === undefined) {
      let start!: () => void;
      const answer = new Promise<string>((resolve) => {
        start = () => resolve(this.run(key, query, evaluate));
      });
      query.next = { answer, start };
    }
    return query.next.answer;
  }

  private async run(key: string, query: Query, evaluate: () => Promise<string>): Promise<string> {
    query.running++;
    try {
      return await evaluate();
    } finally {
      const { next } = query;
      query.running--;
      query.next = undefined;
      if (next !== undefined) next.start();
      else if (query.running === 0) this.queries.delete(key);
    }
  }
}
