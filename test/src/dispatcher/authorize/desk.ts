import { Connection, silentLog, Timer } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { MemoryCluster } from '../../support/memory-cluster.js';
import { ADDRESS, configure, MemoryDispatcher, noHandlers } from '../../support/memory-dispatcher.js';
import { pushed } from '../../support/pushed.js';
import { namedToken } from '../access/secured-daemon.js';

export const [MEMBER, TICKETS, NEWS, REPORT, REPLY, INBOX, COUNT] = [1, 2, 3, 4, 5, 6, 7];
export const RED = { params: { team: 'red' } };

const params = { type: 'object', properties: { team: { type: 'string' } } };
export const authorizer = { code: MEMBER, name: 'member', perUser: true, keep: 'last', retry: true, params };
export const unprotected = [
  { code: TICKETS, keep: 'lastPerKey', params },
  { code: NEWS, keep: { ring: 100 }, params },
  { code: REPORT, serves: 'calls', deadline: '1m', cache: '1h', params },
  { code: REPLY, serves: 'commands', deadline: '1m', params },
  { code: INBOX, ...pushed, params },
  { code: COUNT, keep: 'last', params },
];
export const services = [authorizer, ...unprotected.map((each) => ({ ...each, authorize: 'member' }))];

export const access = {
  roles: { user: { subscribe: 'all' }, backend: { subscribe: 'all', provide: 'all' } },
  tokens: [namedToken('backend'), ...['ada', 'bob', 'eve'].map((name) => namedToken(name, 'user'))],
  anonymous: 'user',
};

class Cluster extends MemoryCluster {
  static async of(list: object[]): Promise<Cluster> {
    const made = new Cluster(configure(list, { access }), noHandlers);
    await made.launch();
    return made;
  }
}

export const places = [
  ['on one dispatcher', (list = services as object[]) => MemoryDispatcher.start(list, { access }).then(Desk.of)],
  ['in a cluster', (list = services as object[]) => Cluster.of(list).then(Desk.of)],
] as const;

/** A help desk on the virtual clock, whose team `red` has the members `ada` and `bob`. */
export class Desk {
  readonly members = new Set(['ada red', 'bob red']);
  readonly runs = { member: 0, tickets: 0, news: 0, report: 0 };
  private readonly decisions = new Set<() => void>();
  private readonly writers = new Set<(text: string) => void>();

  private constructor(readonly server: MemoryDispatcher) {}

  static of = (server: MemoryDispatcher): Desk => new Desk(server);

  private dial(token: string, transport = this.server.network as MemoryDispatcher['providerNetwork']): Connection {
    const context = this.server.runtime.context();
    return new Connection({ context, transport, addresses: [ADDRESS], log: silentLog, token });
  }

  client(user: string): Client {
    return new Client(this.dial(user));
  }

  clientAtOwner(user: string): Client {
    return new Client(this.dial(user, this.server.providerNetwork));
  }

  /** Commands are not forwarded, so their provider connects to the node of the clients. */
  provider(isBesideClients = false): Provider {
    const provider = new Provider();
    provider.attach(this.dial('backend', isBesideClients ? undefined : this.server.providerNetwork));
    return provider;
  }

  isMember(params: unknown): boolean {
    const { user, team } = params as { user: string; team: string };
    return this.members.has(`${user.slice('token:'.length)} ${team}`);
  }

  serveAuthorizer(): Provider {
    const provider = this.provider();
    provider.provide(MEMBER, ({ params, respond }) => {
      const decide = () => void respond(this.isMember(params));
      this.runs.member++;
      this.decisions.add(decide);
      decide();
      return () => void this.decisions.delete(decide);
    });
    return provider;
  }

  serveData(): Provider {
    const provider = this.provider();
    const follow = (write: (text: string) => void) => {
      this.writers.add(write);
      return () => void this.writers.delete(write);
    };
    provider.provideTable(TICKETS, (table) => {
      this.runs.tickets++;
      void table.replace([['first', { text: 'first' }]]);
      return follow((text) => void table.set(text.slice(0, 20), { text }));
    });
    provider.provide(NEWS, (stream) => {
      this.runs.news++;
      stream.live();
      return follow((text) => void stream.respond(text));
    });
    provider.provideCall(REPORT, () => `report ${++this.runs.report}`);
    return provider;
  }

  async setMember(member: string, isMember: boolean): Promise<void> {
    if (isMember) this.members.add(member);
    else this.members.delete(member);
    for (const decide of this.decisions) decide();
    await this.advance(10);
  }

  async write(text: string): Promise<void> {
    for (const write of this.writers) write(text);
    await this.advance(10);
  }

  reload(list: object[]) {
    return this.server.reload(configure(list, { access }));
  }

  reloadOne(node: 'owner' | 'dispatcher', list: object[]): void {
    const dispatcher = this.server[node];
    dispatcher.reload({ ...dispatcher.configuration, services: configure(list, { access }).services }, noHandlers);
  }

  /** Waits for `ms` on the virtual clock, which something else advances. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.server.runtime.timers.start(new Timer({ onTimer: () => resolve() }), ms));
  }

  /** Lets time pass without any timer, as for a stopped process. */
  suspend(ms: number): void {
    this.server.runtime.time += ms;
  }

  advance(ms = 100): Promise<void> {
    return this.server.advance(ms);
  }

  /** Returns the text of an answer or the code of its error, or `waiting` if neither has come within `ms`. */
  async outcome(answer: Promise<{ text(): string }>, ms?: number): Promise<string> {
    let outcome = 'waiting';
    answer.then(
      (message) => (outcome = message.text()),
      ({ code }) => (outcome = code),
    );
    await this.advance(ms);
    return outcome;
  }
}
