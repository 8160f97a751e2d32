import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { SourceStateFile } from '../../../dispatcher/dist/daemon/source-state-file.js';
import { ResultRecord } from '../../../dispatcher/dist/sources/process/result-record.js';
import type { SavedRecord } from '../../../dispatcher/dist/sources/records.js';
import { repository } from '../support/command.js';
import { SimulatedApi } from './simulated-api.js';
import { settled } from './simulated-clients.js';

export const HOUR = 3600;
export const SOURCE = { budget: '100/1s', saveResults: true, query: { key: 'one' } };

export const fixtureOf = (name: string): SavedRecord =>
  new SourceStateFile(join(repository, 'test/fixtures', name), false, silentLog, 'results').read()[0]!;

/** Returns a function that starts successive processes with the saved results of the last, on a virtual clock. */
export function machineOf(t: Pick<TestContext, 'mock'>) {
  let api: SimulatedApi | undefined;
  let date = 1_800_000_000_000;
  t.mock.method(Date, 'now', () => date + (api?.now ?? 0));
  return ({
    source = {},
    service = {},
    others = [] as object[],
    downtime = 0,
    saved = api?.results.get(1)?.current as SavedRecord | undefined,
  } = {}) => {
    date = Date.now() + 1000 * downtime;
    const services = [service, ...others].map((each) => ({ every: '1h', ...each }));
    const next = new SimulatedApi({ ...SOURCE, ...source }, ...services);
    const logs: string[] = [];
    for (let code = 1; code <= services.length; code++) {
      const record = new ResultRecord(code, { changed() {}, log: (_, problem) => logs.push(problem) });
      const known = code === 1 ? saved : api?.results.get(code)?.current;
      if (known !== undefined) record.adopt(known);
      record.isCurrent = true;
      next.results.set(code, record);
    }
    api = next;
    const read = async (id: number | object = 1, at = 0) => {
      const { events } = next.subscribe(id, at);
      await settled();
      await next.run(3);
      return events;
    };
    const stepClock = (seconds: number) => {
      date += 1000 * seconds;
    };
    return Object.assign(next, { logs, record: next.results.get(1)!, read, stepClock });
  };
}
