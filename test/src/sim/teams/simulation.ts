// Adds and removes members at random while backends freeze and restart, connections break, readers stall, timers are late
// and a node has an outdated file.
import assert from 'node:assert/strict';
import { encodeParams, payload, singleMessage, Type } from '@trunkline/proto/internal';
import type { Provider } from '@trunkline/publisher/core';
import { type Client, command, type Table } from '@trunkline/subscriber/core';
import { checkHead } from '../../../../dispatcher/dist/http/clients/head.js';
import {
  authorizer,
  type Desk,
  MEMBER,
  NEWS,
  places,
  REPLY,
  REPORT,
  services,
  TICKETS,
  unprotected,
} from '../../dispatcher/authorize/desk.js';
import { ADDRESS } from '../../support/memory-dispatcher.js';
import { type MemoryLink, SeededRandom } from '../../support/memory-link.js';

const USERS = ['ada', 'bob', 'eve'] as const;
const TEAMS = ['red', 'blue'] as const;
/** How long open subscriptions may outlast an invalidation, in ms. */
const GRACE = 2000;

/** One user's relation to one team. */
interface Seat {
  readonly user: string;
  readonly team: string;
  readonly client: Client;
  /** When `invalidate` has returned for a removal. It is replaced or deleted at every change. */
  removal: { readonly at: number } | undefined;
  changes: number;
  table: Table<{ at: number }> | undefined;
}

const noCounts = () => ({ rows: 0, answers: 0, heads: 0, refusals: 0, frozenRemovals: 0, outdatedFiles: 0 });

class TeamsSimulation {
  readonly counts = noCounts();
  private readonly violations: string[] = [];
  private readonly seats: Seat[] = [];
  private readonly tickets = new Map<string, Map<number, { id: number; at: number }>>(
    TEAMS.map((team) => [team, new Map()]),
  );
  private readonly feeds = new Set<{ team: string; respond(at: number): unknown }>();
  private readonly backend: Provider;
  private decider: Provider;
  /** Set while the authorizer's queries hang, after they have read their answer. */
  private freeze: PromiseWithResolvers<void> | undefined = undefined;
  /** The node whose file lacks `authorize`. */
  private outdated: 'owner' | 'dispatcher' | undefined = undefined;

  constructor(
    private readonly desk: Desk,
    private readonly random: { next(): number },
  ) {
    desk.members.clear();
    for (const user of USERS) {
      const client = desk.client(user);
      for (const team of TEAMS)
        this.seats.push({
          user,
          team,
          client,
          removal: { at: Number.NEGATIVE_INFINITY },
          changes: 0,
          table: undefined,
        });
    }
    this.decider = this.startDecider();
    this.backend = this.startBackend();
  }

  private get now(): number {
    return this.desk.server.runtime.clock.now();
  }

  private pick<T>(list: readonly T[]): T {
    return list[Math.floor(this.random.next() * list.length)]!;
  }

  private startDecider(): Provider {
    const provider = this.desk.provider();
    provider.provideQuery(MEMBER, async ({ params }) => {
      const answer = this.desk.isMember(params);
      await this.desk.sleep(this.pick([0, 5, 300]));
      await this.freeze?.promise;
      return answer;
    });
    provider.on('error', () => {});
    return provider;
  }

  private startBackend(): Provider {
    const provider = this.desk.provider();
    const teamOf = ({ params }: { params: unknown }) => (params as { team: string }).team;
    provider.provideQuery(
      TICKETS,
      (query) => [...this.tickets.get(teamOf(query))!.values()],
      ({ id }) => id,
    );
    provider.provide(NEWS, (stream) => {
      const feed = { team: teamOf(stream), respond: (at: number) => stream.respond({ at }) };
      this.feeds.add(feed);
      stream.live();
      return () => void this.feeds.delete(feed);
    });
    provider.provideCall(REPORT, () => 'report');
    this.desk.provider(true).provideCall(REPLY, () => 'reply');
    return provider;
  }

  private received(seat: Seat, writtenAt: number): void {
    this.counts.rows++;
    if (seat.removal !== undefined && writtenAt > seat.removal.at + GRACE)
      this.violations.push(
        `${seat.user} got a row of ${seat.team} from ${writtenAt - seat.removal.at} ms after the removal`,
      );
  }

  /** Returns the function to call when a request that begins now has succeeded. */
  private begin(seat: Seat, what: string): () => void {
    const { removal } = seat;
    return () => {
      this.counts.answers++;
      if (removal !== undefined && seat.removal === removal)
        this.violations.push(`${seat.user} got ${what} of ${seat.team}`);
    };
  }

  private change(seat: Seat): void {
    const { user, team } = seat;
    if (user === 'eve') return;
    const { members } = this.desk;
    const isRemoval = members.delete(`${user} ${team}`);
    if (!isRemoval) members.add(`${user} ${team}`);
    if (isRemoval && this.freeze !== undefined) this.counts.frozenRemovals++;
    seat.removal = undefined;
    const change = ++seat.changes;
    void this.backend
      .invalidate(MEMBER, this.pick([{ user: `token:${user}`, team }, { team }, undefined]))
      .then((isConfirmed) => {
        if (isConfirmed && isRemoval && seat.changes === change) seat.removal = { at: this.now };
      });
  }

  private write(team: string): void {
    const id = this.pick([1, 2, 3, 4]);
    this.tickets.get(team)!.set(id, { id, at: this.now });
    void this.backend.invalidate(TICKETS, { team });
    for (const feed of this.feeds) if (feed.team === team) feed.respond(this.now);
  }

  private openTable(seat: Seat): void {
    void seat.table?.close();
    const table = seat.client.table<{ at: number }>(TICKETS, { team: seat.team });
    seat.table = table;
    table.on('error', () => {});
    table.on('change', (keys) => {
      for (const key of keys) if (table.has(key)) this.received(seat, table.get(key)!.at);
    });
    table.ready().then(this.begin(seat, 'the table'), () => this.counts.refusals++);
  }

  private subscribe(seat: Seat): void {
    const pause = this.pick([0, 0, 1500]);
    const subscription = seat.client.subscribe(NEWS, { params: { team: seat.team } }, (message) => {
      this.received(seat, (message.json() as { at: number }).at);
      return pause > 0 ? this.desk.sleep(pause) : undefined;
    });
    const succeeded = this.begin(seat, 'a subscription');
    const unlisten = subscription.on('accepted', () => {
      unlisten();
      succeeded();
    });
    subscription.on('error', () => {});
    void this.desk.sleep(20_000).then(() => subscription.close());
  }

  private call(seat: Seat, what: string, answer: Promise<unknown>): void {
    answer.then(this.begin(seat, what), () => this.counts.refusals++);
  }

  /** Like the HTTP server, this gives each HEAD a session of its own. */
  private async head(seat: Seat): Promise<void> {
    const { server } = this.desk;
    const { session } = await server.peer({}, seat.user);
    const peer = server.sessions.at(-1)!;
    const request = payload.request.encode({ request: 1, params: encodeParams({ team: seat.team }) });
    const succeeded = this.begin(seat, 'an answer to HEAD');
    const answer = (error?: Error) => {
      session.close('CLOSED', '');
      if (error !== undefined) return;
      this.counts.heads++;
      succeeded();
    };
    const message = singleMessage({ type: Type.REQUEST, code: NEWS }, request);
    checkHead(server.dispatcher as never, { peer, code: NEWS, message, answer });
  }

  private repairFile(): void {
    if (this.outdated !== undefined) this.desk.reloadOne(this.outdated, services);
    this.outdated = undefined;
  }

  /** On one dispatcher, such a file would be the operator's decision. */
  private outdateFile(): void {
    const { owner, dispatcher } = this.desk.server;
    if (owner === dispatcher || this.outdated !== undefined) return;
    this.outdated = this.pick(['owner', 'dispatcher'] as const);
    this.desk.reloadOne(this.outdated, [authorizer, ...unprotected]);
    this.counts.outdatedFiles++;
    void this.desk.sleep(this.pick([50, 3000])).then(() => this.repairFile());
  }

  private thaw(): void {
    this.freeze?.resolve();
    this.freeze = undefined;
  }

  private async step(): Promise<void> {
    const seat = this.pick(this.seats);
    const { client, team } = seat;
    const params = { team };
    await this.pick([
      () => this.change(seat),
      () => this.change(seat),
      () => this.openTable(seat),
      () => this.subscribe(seat),
      () => this.call(seat, 'a cached answer', client.request(REPORT, { params })),
      () => this.call(seat, 'a kept outcome', command(client, REPLY, { params, execution: team })),
      () => this.head(seat),
      this.pick([
        () => this.outdateFile(),
        () => this.desk.suspend(this.pick([500, 2500])),
        () => (client.connection.session?.link as MemoryLink | undefined)?.cut(),
        () => {
          if (this.freeze !== undefined) return this.thaw();
          this.freeze = Promise.withResolvers();
          this.change(seat);
          // These rows are written just after open subscriptions must have paused.
          void this.desk.sleep(GRACE + 50).then(() => this.write(team));
        },
        () => {
          void this.decider.close();
          this.decider = this.startDecider();
        },
      ]),
    ])();
    for (const each of TEAMS) this.write(each);
    // Most members have a page open, so that a removal has something to cut off.
    for (const each of this.seats)
      if (each.removal === undefined && (each.table?.status ?? 'ended') === 'ended') this.openTable(each);
  }

  async run(steps: number): Promise<void> {
    for (let step = 0; step < steps; step++) {
      await this.step();
      await this.desk.advance(this.pick([0, 1, 20, 200, 900]));
      this.desk.server.network.restore(ADDRESS);
      assert.deepEqual(this.violations, []);
    }
    this.thaw();
    await this.desk.advance(40_000);
    // A table that has not ended must recover by itself.
    for (const seat of this.seats) if ((seat.table?.status ?? 'ended') === 'ended') this.openTable(seat);
    await this.desk.advance(2000);
    for (const { user, team, table } of this.seats) {
      const expected = this.desk.members.has(`${user} ${team}`) ? [...this.tickets.get(team)!.values()] : [];
      assert.deepEqual(
        new Set(table!.values()),
        new Set(expected),
        `the table of ${user} for ${team}: ${table!.reason}`,
      );
    }
    assert.deepEqual(this.violations, []);
  }
}

/** Runs each seed on one dispatcher and in a cluster, and checks that the runs have had something to find. */
export async function assertSeedsPass(seeds: number, steps: number): Promise<void> {
  const total = noCounts();
  for (let seed = 1; seed <= seeds; seed++) {
    for (const [where, start] of places) {
      const simulation = new TeamsSimulation(await start(), new SeededRandom(seed));
      await simulation.run(steps).catch((cause) => assert.fail(new Error(`seed ${seed} fails ${where}`, { cause })));
      for (const name of Object.keys(total) as (keyof typeof total)[]) total[name] += simulation.counts[name];
    }
  }
  assert.ok(
    Object.values(total).every((count) => count >= seeds),
    JSON.stringify(total),
  );
}
