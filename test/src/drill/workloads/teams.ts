import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Provider } from '@trunkline/publisher';
import type { Client, Table } from '@trunkline/subscriber';
import type { App, Workload } from '../app/app.js';
import { call, head, readEvents } from '../app/http.js';
import { attempt, newId, reader, record, TICK_MS, untilTick } from '../app/record.js';
import { DETECTION_MS } from '../app/settings.js';
import { GRACE_MS } from '../leaks.js';
import type { Stamp } from '../ledger.js';

const CODES = { member: 1501, tickets: 1502, news: 1503, report: 1504, reply: 1505 };
const TEAMS = ['red', 'blue'];
/** The user of the residents and visitors, who is always a member. */
const RESIDENT = 'application';
/** Each prefers another node. */
const CHANGING = ['ada', 'bob', 'cyd'];
const STRANGER = 'eve';
const workload = 'teams/seat';
/** Like a browser's `EventSource`, this reader keeps its connection while a dispatcher is frozen. */
const PATIENT_MS = 60_000;

/** A row or an event. Its series is its team. */
type Row = Stamp & { readonly id: string };

interface Tables {
  readonly members: string[];
  readonly tickets: Record<string, Row[]>;
}

const teamOf = ({ params }: { params: unknown }) => (params as { team: string }).team;
const read = ({ settings }: App): Tables => JSON.parse(readFileSync(settings.databaseFile, 'utf8'));

/** The only writer of the database, which is a file that all machines share. */
class Writer {
  readonly members = new Set(TEAMS.map((team) => `${RESIDENT} ${team}`));
  private readonly tickets: Tables['tickets'] = {};

  constructor(
    private readonly file: string,
    readonly provider: Provider,
  ) {}

  commit(): void {
    writeFileSync(`${this.file}.new`, JSON.stringify({ members: [...this.members], tickets: this.tickets }));
    renameSync(`${this.file}.new`, this.file);
  }

  /** One row changes, and another is replaced by one with a new key. */
  writeTickets(): void {
    const time = Date.now();
    for (const series of TEAMS) this.tickets[series] = ['a', `${time}`].map((id) => ({ id, series, n: 0, time }));
    this.commit();
    for (const team of TEAMS) void this.provider.invalidate(CODES.tickets, { team });
  }
}

/** A table is as old as its oldest row, which also reveals a missed deletion or a missing row. */
const timeOf = (rows: Table<Row>) => Math.min(...[rows.get('a'), ...rows.values()].map((row) => row?.time ?? 0));

/** One user's pages and requests for one team. They go on whether or not the user is a member. */
class Seat {
  private readonly id: string;
  private readonly params: { team: string };
  /** The key of a command whose outcome is kept. Each membership has its own, because a restart makes outcomes unknown. */
  private execution = newId();

  constructor(
    private readonly app: App,
    private readonly client: Client,
    private readonly hosts: readonly string[],
    team: string,
  ) {
    this.id = `${app.user} ${team}`;
    this.params = { team };
  }

  private received(what: string, { series, time }: Stamp): void {
    record({ type: 'shown', workload, id: `${this.app.user} ${series}`, what, writtenAt: time });
  }

  private openTable(): Table<Row> {
    const rows = this.client.table<Row>(CODES.tickets, this.params);
    rows.on('error', () => {});
    rows.on('change', (keys) => {
      for (const key of keys) if (rows.has(key)) this.received('row', rows.get(key)!);
    });
    return rows;
  }

  /** Subscribes again after each end. */
  private async follow(what: string, workMs: number): Promise<never> {
    for (; ; await sleep(TICK_MS)) {
      try {
        for await (const message of this.client.subscribe(CODES.news, { params: this.params })) {
          this.received(what, message.json() as Stamp);
          await sleep(workMs);
        }
      } catch {
        // Refusals are expected, and `rejoin` checks that members are served.
      }
    }
  }

  /** A stream that has ended cannot be resumed, so this opens a new one. */
  private async followOverHttp(): Promise<never> {
    const { app, params, hosts } = this;
    const path = `/services/team-news/stream?params.team=${params.team}`;
    const route = { host: app.settings.balancer ?? hosts[0]!, watchdogMs: PATIENT_MS };
    for (; ; await sleep(TICK_MS)) {
      const stay = new AbortController();
      const received = (row: Stamp) => this.received('HTTP event', row);
      const status = (state: string) => void (state === 'ended' && stay.abort());
      await readEvents(app, path, { received, status, gap() {} }, stay.signal, route);
    }
  }

  private get requests(): Record<string, () => Promise<unknown>> {
    const { app, client, params, execution, hosts } = this;
    const url = (service: string, verb: string) => `/services/team-${service}/${verb}?params.team=${params.team}`;
    const options = { params, timeoutMs: 10_000 };
    return {
      'cached answer': () => client.request(CODES.report, options),
      'cached HTTP answer': () => call(app, `${url('report', 'value')}&final=true`, undefined, { hosts }),
      'kept outcome': () => app.subscriberSdk.command(client, CODES.reply, { ...options, execution }),
      HEAD: () => head(app, url('news', 'stream'), hosts),
      table: async () => {
        const rows = this.openTable();
        await Promise.race([rows.ready(), sleep(options.timeoutMs).then(() => assert.fail())]).finally(() =>
          rows.close(),
        );
      },
    };
  }

  private ask([what, request]: [string, () => Promise<unknown>]): void {
    const subject = { workload, id: this.id, what, askedAt: Date.now() };
    request().then(
      () => record({ type: 'granted', ...subject }),
      (error) => /FORBIDDEN|\b403\b/.test(`${error.code} ${error}`) && record({ type: 'refused', ...subject }),
    );
  }

  private askAll(): void {
    for (const request of Object.entries(this.requests)) this.ask(request);
  }

  use(): void {
    void this.follow('event', 0);
    void this.follow('slowly read event', 2 * TICK_MS);
    void this.followOverHttp();
    setInterval(() => {
      const requests = Object.entries(this.requests);
      this.ask(requests[randomInt(requests.length)]!);
    }, 2 * TICK_MS);
  }

  /** Announces a change of access until all dispatchers have confirmed it. */
  private async invalidate({ provider }: Writer, onReturn?: (isConfirmed: boolean) => unknown): Promise<void> {
    for (let isConfirmed = false; !isConfirmed; await sleep(isConfirmed ? 0 : TICK_MS)) {
      isConfirmed = await provider.invalidate(CODES.member, { user: this.app.user, ...this.params });
      await onReturn?.(isConfirmed);
    }
  }

  /** Opens the table of a user who has just been added, which must catch up with the database. */
  private async rejoin(): Promise<Table<Row>> {
    const [rows, since] = [this.openTable(), Date.now()];
    await attempt('teams/rejoin', `${this.id}/${newId()}`, async () => {
      for (; rows.status !== 'live' || timeOf(rows) < since; await sleep(100))
        assert.notEqual(rows.status, 'ended', `the table of a member has ended: ${rows.reason}`);
    });
    return rows;
  }

  async joinAndLeave(writer: Writer): Promise<never> {
    const { id } = this;
    for (;;) {
      record({ type: 'admitted', workload, id });
      writer.members.add(id);
      writer.commit();
      await this.invalidate(writer);
      const rows = await this.rejoin();
      this.execution = newId();
      this.askAll();
      await sleep(randomInt(6000));
      writer.members.delete(id);
      writer.commit();
      await this.invalidate(writer, async (isConfirmed) => {
        record({ type: 'removed', workload, id, isConfirmed });
        // The requests must have a later time in the ledger.
        await sleep(2);
        this.askAll();
      });
      await sleep(GRACE_MS + 2 * TICK_MS + randomInt(3000));
      void rows.close();
    }
  }
}

const params = { type: 'object', properties: { team: { type: 'string' } } };

/** A query, events, a cached call and a command behind an authorizer that is a query too. Members come and go. */
export const teams: Workload = {
  area: 'teams',
  services: () => [
    { code: CODES.member, name: 'team-member', perUser: true, keep: 'last', retry: true, params },
    ...[
      { code: CODES.tickets, name: 'team-tickets', keep: 'lastPerKey' },
      { code: CODES.news, name: 'team-news', keep: { ring: 20 } },
      { code: CODES.report, name: 'team-report', serves: 'calls', deadline: '15s', cache: '1h' },
      { code: CODES.reply, name: 'team-reply', serves: 'commands', deadline: '15s' },
    ].map((service) => ({ ...service, params, authorize: 'team-member' })),
  ],

  provider(provider, app) {
    provider.provideQuery(CODES.member, (query) => {
      const isMember = read(app).members.includes(`${(query.params as { user: string }).user} ${teamOf(query)}`);
      // An invalidation can overtake the answer.
      return sleep(randomInt(200), isMember);
    });
    provider.provideQuery(
      CODES.tickets,
      (query) => read(app).tickets[teamOf(query)]!,
      ({ id }) => id,
    );
    provider.provide(CODES.news, async function* (request) {
      for (let n = 1; ; n++) {
        yield { series: teamOf(request), n, time: Date.now() } satisfies Stamp;
        await sleep(untilTick(), undefined, { signal: request.signal });
      }
    });
    for (const code of [CODES.report, CODES.reply]) provider.provideCall(code, ({ params }) => params);
  },

  async prepare(app) {
    const writer = new Writer(app.settings.databaseFile, await app.publisher(app.settings.isCluster));
    // An unconfirmed invalidation is also its result.
    writer.provider.on('error', () => {});
    writer.writeTickets();
    setInterval(() => writer.writeTickets(), TICK_MS);
    for (const [index, user] of [...CHANGING, STRANGER].entries()) {
      const [own, hosts] = [app.as(user), app.rotation('teams')];
      const client = await own.client(index % 2 === 0 ? 'tcp' : 'ws', undefined, hosts);
      for (const team of TEAMS) {
        const seat = new Seat(own, client, hosts, team);
        seat.use();
        if (user !== STRANGER) void seat.joinAndLeave(writer);
      }
    }
  },

  user({ client, name, signal }) {
    const { received, status } = reader('teams/query', name, { freshMs: DETECTION_MS, skips: true }, signal);
    const rows = client.table<Row>(CODES.tickets, { team: TEAMS[randomInt(TEAMS.length)] });
    rows.on('status', status);
    rows.on('change', () => received({ series: '', n: 0, time: timeOf(rows) }));
  },
};
