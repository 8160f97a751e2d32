import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { quiet } from '../support/in-process-daemon.js';
import type { NatsServer } from '../support/nats-server.js';
import { ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { figuresOf, observe, startApi, stringParams } from './harness.js';
import { stop } from './rotation-scenario.js';
import { PATIENCE } from './servers.js';

export const DISRUPTIONS = ['restart', 'kill', 'kill runner', 'reload'] as const;
const QUOTA = 20;
/** Each burst has a source with its own quota. No bucket gains a token within the duration of a test. */
const BURSTS = [2, 10, QUOTA];

/** An API with a quota of 20 requests a day, and dispatchers whose subscribers want more. */
export class DailyQuota {
  private reloads = 0;
  private streams = 0;

  private constructor(
    private readonly t: TestContext,
    private readonly api: Awaited<ReturnType<typeof startApi>>,
    private readonly timeoutMs: number,
  ) {}

  /** @param timeoutMs The sources' `timeout`, after which a stream also reports that it waits for the budget. */
  static async start(t: TestContext, timeoutMs = 500): Promise<DailyQuota> {
    return new DailyQuota(t, await startApi(t, (_, response) => response.end('1')), timeoutMs);
  }

  /** The number of requests that each source has sent. */
  get counts(): number[] {
    return BURSTS.map((burst) => this.api.requests.filter(({ url }) => url!.startsWith(`/${burst}/`)).length);
  }

  /** Waits until the sources have these numbers of requests left. */
  async hasLeft(system: ProcessSystem, expected: number[]): Promise<void> {
    const client = await system.client({ ...quiet, limits: {} });
    const left = async () => (await figuresOf(client)).map(({ budgetLeft }) => budgetLeft);
    await until(async () => `${await left()}` === `${expected}`, `${expected} requests are left`, PATIENCE);
    await client.close();
  }

  /** Starts a dispatcher with a data directory, or a cluster node without one. */
  async add(node: string, nats?: NatsServer): Promise<ProcessSystem> {
    const storage = nats
      ? { cluster: { name: 'test', node, nats: [nats.url] } }
      : { dataDirectory: temporaryFolder(this.t) };
    const services = BURSTS.map((burst) => ({
      code: burst,
      params: stringParams('id'),
      source: { name: `api${burst}`, path: `/${burst}/{id}`, every: '1h' },
    }));
    const system = await ProcessSystem.start({
      ...storage,
      session: {},
      drain: '10s',
      sources: this.sources(),
      services,
    } as never);
    this.t.after(() => system[Symbol.asyncDispose]());
    return system;
  }

  /** Requests new values from each source, while `meanwhile` runs or else until all are answered or delayed. */
  async demand(system: ProcessSystem, count: number, meanwhile?: () => Promise<void>): Promise<void> {
    const client = await system.client({ ...quiet, limits: {} });
    client.on('error', () => {});
    const streams = BURSTS.flatMap((code) =>
      Array.from({ length: count }, () => observe(client, code, { id: `${this.streams++}` })),
    );
    const isSettled = () =>
      streams.every(({ texts, reasons }) => texts.length > 0 || /budget|no response/.test(reasons.join()));
    await (meanwhile?.() ?? until(isSettled, 'every stream has a value or waits for the budget', PATIENCE));
    await client.close();
    const { counts } = this;
    assert.ok(
      counts.every((sent) => sent <= QUOTA),
      `${counts} requests for the bursts ${BURSTS}`,
    );
  }

  /** @param whileDown Runs before a dispatcher starts again. */
  async disrupt(
    system: ProcessSystem,
    how: (typeof DISRUPTIONS)[number],
    whileDown?: () => Promise<void>,
  ): Promise<void> {
    if (how === 'reload') {
      this.reloads++;
      system.write({ ...system.configuration, sources: this.sources() });
      const { length } = system.dispatcher.stderr;
      system.dispatcher.signal('SIGHUP');
      await until(() => system.dispatcher.stderr.includes('reload: applied', length), 'it has reloaded', PATIENCE);
    } else if (how === 'kill runner') {
      await system.logged('sources process started');
      const starts = system.logs('sources process started');
      process.kill(starts.at(-1)!.pid as number, 'SIGKILL');
      await system.logged('sources process started', starts.length + 1);
    } else {
      await (how === 'kill' ? system.dispatcher.kill() : stop(system));
      await whileDown?.();
      await system.startDispatcher();
    }
  }

  /** Every reload changes a limit, and every second one also the request. */
  private sources() {
    const { api, reloads } = this;
    const source = {
      http: api.url,
      budget: `${QUOTA}/1d`,
      timeout: `${this.timeoutMs + reloads}ms`,
      query: { version: `${reloads >> 1}` },
    };
    return Object.fromEntries(BURSTS.map((burst) => [`api${burst}`, { ...source, burst }]));
  }
}
