// A node:test reporter: the output of the `spec` reporter, with the run report inserted before the final summary.
import { resolve } from 'node:path';
import { Readable } from 'node:stream';
import { spec, type TestEvent } from 'node:test/reporters';
import { fileURLToPath } from 'node:url';
import { RunReport } from './report.js';
import { noteEnd } from './turns.js';

const testFolder = fileURLToPath(new URL('../..', import.meta.url));

const toPath = (file = ''): string => (file.startsWith('file:') ? fileURLToPath(file) : file);

async function* withReport(events: AsyncIterable<TestEvent>): AsyncGenerator<TestEvent> {
  const report = new RunReport(testFolder);
  for await (const event of events) {
    const { type, data } = event;
    // node:test represents a whole file as a test that is named after the file.
    if (type === 'test:complete' && resolve(data.name) === toPath(data.file)) {
      report.addFileTime(resolve(data.name), data.details.duration_ms);
      noteEnd(resolve(data.name));
    } else if (type === 'test:pass' && typeof data.skip === 'string') {
      report.addSkip(toPath(data.file), data.skip);
    } else if (type === 'test:diagnostic' && data.file === undefined && /^tests \d+$/.test(data.message)) {
      yield { type: 'test:stdout', data: { file: '', message: report.text() } };
    }
    yield event;
  }
}

export default async function* reporter(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  yield* Readable.from(withReport(events)).compose(new spec());
}
