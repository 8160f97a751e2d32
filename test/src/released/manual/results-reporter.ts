// A node:test reporter that writes one `Result` per line.
import type { TestEvent } from 'node:test/reporters';
import { inspect } from 'node:util';

export interface Result {
  readonly title: string;
  readonly error?: string;
  /** The reason for which the test did not run. */
  readonly skip?: string;
}

export default async function* reporter(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  const line = (result: Result) => `${JSON.stringify(result)}\n`;
  for await (const { type, data } of events) {
    if (type === 'test:pass') yield line({ title: data.name, ...(data.skip && { skip: String(data.skip) }) });
    // A test that fails only through its subtests is left out, because those have their own results.
    else if (type === 'test:fail' && Reflect.get(data.details.error, 'failureType') !== 'subtestsFailed')
      yield line({ title: data.name, error: inspect(data.details.error.cause ?? data.details.error) });
  }
}
