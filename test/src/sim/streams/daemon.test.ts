import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { silentLog } from '@trunkline/proto/internal';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { type DaemonProcess, logOf, startDaemon, temporaryFolder } from '../../support/cli-daemon.js';
import { SigningKey } from '../../support/identity-provider.js';
import { relayTo } from '../../support/memory-relays.js';
import { NEXT_MONTH } from '../../support/shared-secret.js';
import { Dice } from '../../support/simulated-runtime.js';
import { until } from '../../support/wait.js';
import { Application, drawTerms, plainTerms } from './application.js';
import { HttpApplication } from './http-application.js';
import { Model, NO_FILTER, ROLE_CHANGE, ROLE_FILTERS, type View } from './model.js';
import { ModelProvider } from './provider.js';
import { drawClaims, LARGE, type Options, rolesOf, servicesOf, settingsOf } from './scenario.js';
import { Sources } from './sources.js';
import { ANSWERS, type Stage, TABLES } from './stage.js';

/** Long enough that a busy machine loses no session. */
const HEARTBEAT = 60_000;
const TIMEOUT = 60_000;

const OPTIONS: Options = {
  keep: 'lastPerKey',
  size: 50,
  maxKept: LARGE,
  answerKeep: 'none',
  cache: 100,
  retry: true,
  linger: 0,
  staleAfter: 0,
  overflow: 'dropOldest',
  outbox: LARGE,
  receiveWindow: LARGE,
  userRole: ROLE_FILTERS[2]!,
  relayRole: NO_FILTER,
};

/** A central dispatcher and a relay as processes, with clients of the SDK and of plain HTTP at both. */
class BlackBox implements Stage {
  readonly dice = new Dice(1);
  readonly model = new Model(
    () => this.now(),
    0,
    (guarantee, what) => this.violations.push(`${guarantee}: ${what}`),
  );
  readonly applications: (Application | HttpApplication)[] = [];
  /** The model's clock counts the states in which all views agreed with it, so no rule depends on real time. */
  private agreements = 0;
  private readonly violations: string[] = [];
  private readonly lines: string[] = [];
  private readonly daemons: DaemonProcess[] = [];
  private readonly key = new SigningKey('key');
  private readonly keysFile: string;
  private isOver = false;
  readonly sources = new Sources(this);

  constructor(private readonly t: TestContext) {
    t.after(() => {
      this.isOver = true;
    });
    this.keysFile = join(temporaryFolder(t), 'keys.json');
    writeFileSync(this.keysFile, JSON.stringify({ keys: [this.key.jwk] }));
  }

  now(): number {
    return this.agreements;
  }

  later(ms: number, run: () => void): void {
    setTimeout(() => this.isOver || run(), ms).unref();
  }

  trace(line: string): void {
    this.lines.push(line);
  }

  private configuration(tier: number, options: Options): object {
    const token = this.key.sign({ sub: 'relay', role: 'relay', exp: NEXT_MONTH });
    this.model.configure(tier, settingsOf(options));
    return {
      http: '127.0.0.1:0',
      session: { heartbeat: `${HEARTBEAT}ms` },
      access: {
        roles: rolesOf(options),
        jwt: { keysFile: this.keysFile, audience: 'trunkline', roles: Object.keys(rolesOf(options)) },
      },
      services: servicesOf(options, tier === 0 ? 'dynamic' : [relayTo(this.daemons[0]!.address, { token })]),
    };
  }

  async addTier(): Promise<void> {
    const { t, key } = this;
    const tier = this.daemons.length;
    const daemon = await startDaemon(t, this.configuration(tier, OPTIONS));
    this.daemons.push(daemon);
    const user = (name: string) => {
      const claims = drawClaims(this.dice);
      const reader = { name, tier, tokens: [{ ...claims, until: Infinity }], isSlow: false };
      return { reader, token: key.sign({ sub: name, role: 'user', ...claims }) };
    };
    const [sdk, http] = [user(`sdk-${tier}`), user(`http-${tier}`)];
    const client = await connect(daemon.address, {
      token: sdk.token,
      log: silentLog,
      limits: { heartbeat: HEARTBEAT },
    });
    const application = new Application(this, sdk.reader, client);
    application.recovers = false;
    t.after(() => {
      application.leave();
      return client.close();
    });
    const url = String(logOf(daemon.process).find((line) => line.http !== undefined)!.http);
    this.applications.push(application, new HttpApplication(t, this, http.reader, { url, token: http.token }));
  }

  async addProvider() {
    const token = this.key.sign({ sub: 'provider', role: 'provider' });
    const options = { token, log: silentLog, limits: { heartbeat: HEARTBEAT } };
    const provider = await connectProvider(this.daemons[0]!.address, options);
    this.t.after(() => provider.close());
    new ModelProvider(this, this.sources, false).serve(provider);
    return provider;
  }

  async reload(options: Options): Promise<void> {
    for (const [tier, daemon] of this.daemons.entries()) {
      const reloads = () => logOf(daemon.process).filter(({ msg }) => msg === 'reload: applied').length;
      const before = reloads();
      daemon.configure(this.configuration(tier, options));
      daemon.process.child.kill('SIGHUP');
      await daemon.process.until(() => reloads() > before, 'the configuration is reloaded');
    }
  }

  /** The pauses only spread the events, and no check depends on them. */
  async work(steps: number): Promise<void> {
    const { dice } = this;
    for (let step = 0; step < steps; step++) {
      const application = dice.pick(this.applications);
      const choice = dice.next();
      if (choice < 0.4) this.sources.change(dice.pick(TABLES));
      else if (choice < 0.55) application.subscribe(drawTerms(this, 'table', dice.pick(TABLES)));
      else if (choice < 0.8) application.subscribe(drawTerms(this, 'answer', dice.pick(ANSWERS)));
      else void application.request(dice.pick(ANSWERS));
      await pause(dice.pick([0, 1, 10]));
    }
  }

  subscribeAll(): View[] {
    return this.applications.flatMap((each) => TABLES.map((table) => each.subscribe(plainTerms('table', table))));
  }

  /** Waits until `problem` returns undefined, and then advances the model's clock. */
  async agree(problem = () => this.model.disagreement()?.what): Promise<void> {
    const isDone = () => this.violations.length > 0 || problem() === undefined;
    await until(isDone, 'the views agree with the model', TIMEOUT).catch(() => this.violations.push(problem() ?? ''));
    if (this.violations.length > 0) assert.fail(`${this.lines.join('\n')}\n${this.violations.join('\n')}`);
    this.agreements++;
  }
}

test('dispatcher processes agree with the model of streams, through the SDK, SSE and POST', async (t) => {
  const box = new BlackBox(t);
  const { model, sources } = box;
  await box.addTier();
  await box.addTier();
  const provider = await box.addProvider();
  await box.work(150);
  await box.agree();

  await box.reload({ ...OPTIONS, size: 100 });
  box.subscribeAll();
  await box.agree();

  const notStale = () => [...model.views].find(({ state }) => state !== 'stale')?.name;
  sources.setState('stale');
  await box.agree(notStale);
  box.subscribeAll();
  await box.agree(notStale);
  sources.setState('working');
  await box.agree();

  model.disturb(ROLE_CHANGE);
  await box.reload({ ...OPTIONS, userRole: ROLE_FILTERS[1]! });
  await box.work(30);
  await box.agree();

  model.disturb('outage');
  model.delayStatus(Infinity);
  await provider.close();
  for (let count = 0; count < 20; count++) sources.change(TABLES[count % 2]!);
  await box.addProvider();
  await box.work(30);
  await box.agree();
  await until(
    async () => {
      const fresh = box.subscribeAll();
      await box.agree();
      return fresh.every(({ hasGap }) => !hasGap);
    },
    'new subscribers receive a complete snapshot',
    TIMEOUT,
  );

  for (const rule of ['calls answered', 'whole answers', 'tombstones under a role filter', 'gaps in tables'])
    assert.ok(model.coverage.has(rule), `the run never reached "${rule}"`);
});
