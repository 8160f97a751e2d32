import { payload, printable, Type } from 'trunkline/proto/internal';
import { type Case, Scene, START_MS } from './scene.js';
import { Waits } from './waiting.js';

/** Number of lines of traffic that are reported with a failure. */
const TRACE_LINES = 40;
const TRACE_WIDTH = 200;

export interface Outcome {
  readonly result: 'passed' | 'failed' | 'skipped';
  /** Why the case failed or was skipped. */
  readonly reason: string;
  /** The last commands, events and messages before a failure. */
  readonly trace: readonly string[];
}

/**
 * Runs one case with its own dispatcher and driver process.
 * @param timeoutMs Limit for each wait of the case.
 */
export async function runCase(one: Case, command: readonly string[], timeoutMs: number): Promise<Outcome> {
  const trace: string[] = [];
  const waits = new Waits(timeoutMs);
  const scene = new Scene(one.dispatcher, waits, (line) => {
    if (trace.push(line.slice(0, TRACE_WIDTH)) > TRACE_LINES) trace.shift();
  });
  try {
    await scene.start(command);
    if (one.connect !== false) await scene.connect(one.connect).expect('done', {}, START_MS);
    if (one.feature !== undefined && !featuresOf(scene).includes(one.feature)) {
      return { result: 'skipped', reason: `HELLO does not list the feature "${one.feature}"`, trace: [] };
    }
    await one.run(scene);
    waits.throwIfFailed();
    return { result: 'passed', reason: '', trace: [] };
  } catch (error) {
    return { result: 'failed', reason: (error as Error).message, trace: trace.map((line) => printable(line)) };
  } finally {
    await scene.stop();
  }
}

function featuresOf({ proxy }: Scene): readonly string[] {
  return proxy.allSent(Type.HELLO).flatMap(({ body }) => payload.hello.decode(body).features);
}
