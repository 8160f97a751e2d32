// A node:test reporter that writes one `Result` per line.
import type { TestEvent } from 'node:test/reporters';
import type { Result } from './verdict.js';

export default async function* reporter(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  for await (const { type, data } of events) {
    if (type !== 'test:pass' && type !== 'test:fail') continue;
    // The subtests have their own results.
    if (type === 'test:fail' && Reflect.get(data.details.error, 'failureType') === 'subtestsFailed') continue;
    const file = (data.file ?? '').replace(/.*\/test\/(?:src|dist)\/(.*)\.[jt]s$/, '$1.ts');
    const outcome = type === 'test:fail' ? 'failed' : data.skip ? 'skipped' : 'passed';
    yield `${JSON.stringify({ name: `${file}: ${data.name}`, outcome } satisfies Result)}\n`;
  }
}
