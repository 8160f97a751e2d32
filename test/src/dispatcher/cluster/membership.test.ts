import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { Membership } from '../../../../dispatcher/dist/cluster/membership/membership.js';
import { LeaseLog } from '../../sim/lease-log.js';
import { SimProcess, SimulatedRuntime } from '../../support/simulated-runtime.js';

const LEASE = 6000;
const GRACE = 1000;
/** Time after which a provider disconnects an unresponsive node, in ms. */
const PATIENCE = 4000;
const REQUESTS = Array.from({ length: 60 }, (_, index) => `${index}`);

/** A simulated node that holds upstream subscriptions like a dispatcher, and releases them after a delay. */
class Holder {
  readonly held = new Set<string>();
  readonly process: SimProcess;
  readonly membership: Membership;
  left = false;
  private pausedAt = 0;

  constructor(
    private readonly world: SimulatedRuntime,
    log: LeaseLog,
    readonly name: string,
    alone: 'keep' | 'stop',
    private readonly walk: number,
  ) {
    this.process = new SimProcess(world, name, {});
    const members = log.members(name, this.process);
    const options = {
      node: name,
      version: '',
      members,
      claims: members.claims,
      listen: [],
      addresses: [],
      lease: LEASE,
      grace: GRACE,
      maxLinkDelay: 2000,
      alone,
    };
    this.membership = new Membership({
      cluster: options,
      context: this.process.context,
      log: silentLog,
      describe: () => ({
        ...{ codes: [1, 1], silent: [], version: '', key: '', amqp: false },
        ...{ table: '', access: '', queues: '', sources: '' },
        ...{ finishing: [], runners: [], barriers: [], buffers: [] },
      }),
      onOwners: (change) => world.later(this.walk, () => this.follow(change), this.process),
      onReleased: () => this.ask(),
    });
    this.membership.open();
  }

  private owns(params: string): boolean {
    return this.membership.ownerOf(1, params) === this.name && this.membership.mayOwn;
  }

  private follow(change: number): void {
    for (const params of [...this.held]) if (!this.owns(params)) this.held.delete(params);
    this.ask();
    this.membership.confirmRelease(change);
  }

  private ask(): void {
    for (const params of REQUESTS) {
      if (this.owns(params) && !this.membership.mayBeHeld(1, params)) this.held.add(params);
    }
  }

  freeze(): void {
    this.pausedAt = this.world.now;
    this.process.pause();
  }

  thaw(): void {
    if (this.world.now - this.pausedAt > PATIENCE) this.held.clear();
    this.process.resume();
  }

  /** Whether providers still consider the node connected. */
  get isSeen(): boolean {
    return this.process.alive && !(this.process.paused && this.world.now - this.pausedAt > PATIENCE);
  }
}

/** Runs a script of steps such as `start a b, wait 500, cut a`. Returns the nodes that hold streams and their total. */
async function play(moves: string, alone: 'keep' | 'stop', seed: number): Promise<string> {
  const world = new SimulatedRuntime(seed);
  const log = new LeaseLog(world, 30);
  const holders = new Map<string, Holder>();
  world.afterStep = () => {
    const seen = new Set<string>();
    for (const { held, isSeen, name } of holders.values()) {
      for (const params of isSeen ? held : []) {
        if (seen.has(params)) world.fail(new Error(`${params} is held by ${name} and another node`));
        seen.add(params);
      }
    }
  };
  for (const move of moves.split(', ')) {
    const [what, ...names] = move.split(' ');
    for (const name of names) {
      const holder = holders.get(name);
      if (what === 'wait') await world.run(world.now + Number(name));
      else if (what === 'start') holders.set(name, new Holder(world, log, name, alone, world.dice.between(0, 50)));
      else if (what === 'slow') holders.set(name, new Holder(world, log, name, alone, 2000));
      else if (what === 'kill') holder!.process.kill();
      else if (what === 'freeze') holder!.freeze();
      else if (what === 'thaw') holder!.thaw();
      else if (what === 'cut') log.cut(name);
      else if (what === 'mend') log.restore(name);
      else if (what === 'leave') {
        void holder!.membership.leave().then(() => {
          holder!.left = true;
        });
      } else throw new Error(`unknown step ${what}`);
    }
  }
  const holding = [...holders.values()].filter(({ held, isSeen }) => isSeen && held.size > 0);
  const count = holding.reduce((sum, { held }) => sum + held.size, 0);
  return `${holding.map(({ name }) => name).join('')} ${count}`;
}

const ALL = REQUESTS.length;

/** Test cases: title, script, and the expected holders and stream count. */
const rows: readonly [string, string, string][] = [
  ['a single node owns all streams immediately', 'start a, wait 500', `a ${ALL}`],
  ['three nodes that start together share all streams', 'start a b c, wait 6000', `abc ${ALL}`],
  ['a joining node takes over a share of the streams', 'start a, wait 1000, start b, wait 4000', `ab ${ALL}`],
  ['a killed node is evicted after the grace period', 'start a b c, wait 6000, kill b, wait 1800', `ac ${ALL}`],
  ['a node that restarts within its lease rejoins', 'start a b, wait 6000, kill b, start b, wait 4000', `ab ${ALL}`],
  [
    'the remaining node takes over when two nodes are killed at once',
    'start a b c, wait 6000, kill a c, wait 2000',
    `b ${ALL}`,
  ],
  [
    'one restarted node takes over after all nodes were killed',
    'start a b c, wait 6000, kill a b c, start a, wait 4000',
    `a ${ALL}`,
  ],
  [
    'a leaving node hands over without waiting for its lease to expire',
    'start a b, wait 6000, leave b, wait 500',
    `a ${ALL}`,
  ],
  [
    'the remaining node takes over when two nodes leave in quick succession',
    'start a b c, wait 6000, leave b, wait 30, leave c, wait 800',
    `a ${ALL}`,
  ],
  ['the last node releases all streams when it leaves', 'start a, wait 500, leave a, wait 500', ' 0'],
  [
    'a node that pauses for less than its lease keeps its streams',
    'start a b, wait 6000, freeze b, wait 2000, thaw b, wait 2000',
    `ab ${ALL}`,
  ],
  ['a node that pauses for longer than its lease is evicted', 'start a b, wait 6000, freeze b, wait 7000', `a ${ALL}`],
  [
    'an evicted node rejoins when it resumes',
    'start a b, wait 6000, freeze b, wait 9000, thaw b, wait 6000',
    `ab ${ALL}`,
  ],
  [
    'a new owner waits for a node that releases its streams slowly',
    'start a, wait 1000, slow b, wait 20000, start c, wait 20000',
    `abc ${ALL}`,
  ],
  [
    'a node that leaves while it is cut off releases its streams before another node takes them over',
    'start a b, wait 6000, cut b, wait 100, leave b, wait 9000',
    `a ${ALL}`,
  ],
  [
    'a node that is cut off while it is leaving releases its streams before another node takes them over',
    'start a b, wait 6000, leave b, cut b, wait 9000',
    `a ${ALL}`,
  ],
  [
    'a short outage of the lease store changes no owners',
    'start a b, wait 6000, cut a b, wait 300, mend a b, wait 1000',
    `ab ${ALL}`,
  ],
];

for (const [name, moves, expected] of rows) {
  test(name, async () => {
    for (let seed = 1; seed <= 5; seed++) assert.equal(await play(moves, 'stop', seed), expected, `seed ${seed}`);
  });
}

test('during a long lease store outage, alone "stop" releases all streams and "keep" retains them', async () => {
  const alone = 'start a, wait 500, cut a, wait 9000';
  assert.equal(await play(alone, 'stop', 1), ' 0');
  assert.equal(await play(alone, 'keep', 1), `a ${ALL}`);
  const all = 'start a b c, wait 6000, cut a b c, wait 9000';
  assert.equal(await play(all, 'stop', 1), ' 0');
  assert.equal(await play(all, 'keep', 1), `abc ${ALL}`);
  assert.equal(await play(`${all}, mend a b c, wait 1000`, 'keep', 1), `abc ${ALL}`);
  assert.equal(await play(`${all}, mend a b c, wait 6000`, 'stop', 1), `abc ${ALL}`);
});

test('with alone "stop", a partitioned node releases its streams before other nodes take over', async () => {
  assert.equal(await play('start a b c, wait 6000, cut b, wait 2000', 'stop', 1), `ac ${ALL}`);
  assert.equal(await play('start a b c, wait 6000, cut b, wait 2000, mend b, wait 6000', 'stop', 1), `abc ${ALL}`);
});
