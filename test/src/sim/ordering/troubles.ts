import type { SimProcess } from '../../support/simulated-runtime.js';
import type { Wire } from '../network.js';
import { type Host, LEASE } from './dispatchers.js';
import { drawOptions, isDisturbing, PATIENCE, QUEUE, type Trouble } from './scenario.js';
import type { OrderSimulation } from './simulation.js';

/** The longest fault, which outlasts a lease and a dispatcher's patience. */
export const LONGEST_FAULT = PATIENCE + 1500;
/** More than a group marks in advance as possibly delivered. */
const BURST = 1400;
/** Time for which the disk is slow before a crash. */
const COMMIT_WINDOW = 400;

function diskTroubles({ world, scenario }: OrderSimulation, { disk, isRunning }: Host, ms: number) {
  const { dice } = world;
  const { behaviour } = disk;
  return {
    'slow disk': () => {
      behaviour.flush = [50, 400];
      world.later(ms, () => Object.assign(behaviour, { flush: [0, scenario.flush] }));
    },
    'full disk': () => {
      behaviour.capacity = disk.usage().bytes;
      world.later(ms, () => Object.assign(behaviour, { capacity: Infinity }));
    },
    'failed commits': () => isRunning && disk.failCommits(dice.between(1, 3)),
    'failed reads': () => isRunning && disk.failReads(dice.between(1, 3)),
  };
}

function networkTroubles({ world, network }: OrderSimulation, ms: number) {
  const { dice } = world;
  const onWire = (act: (wire: Wire) => void) => () => {
    if (network.wires.size === 0) return;
    const wire = dice.pick([...network.wires]);
    world.trace(`on the wire from ${wire.dialler.name} to ${wire.acceptor.name}`);
    act(wire);
  };
  return {
    cut: onWire((wire) => network.break(wire, dice.pick([1, 1, ms]))),
    partition: onWire(({ dialler, acceptor }) => {
      network.block(dialler.name, acceptor.name);
      world.later(ms, () => network.unblock(dialler.name, acceptor.name, dice.chance(0.5)));
    }),
  };
}

function operatorTroubles(sim: OrderSimulation, ms: number) {
  const { world, operator, checker, scenario } = sim;
  const { dice } = world;
  return {
    'group pause': () => {
      const { name } = dice.pick(scenario.groups.filter((group) => group.name !== ''));
      operator.do((queues) => queues.pauseGroup(QUEUE, name));
      world.later(ms / 4, () => operator.do((queues) => queues.resumeGroup(QUEUE, name)));
    },
    reload: () => sim.reload({ options: drawOptions(dice, scenario) }),
    'unordered interval': () => {
      sim.reload({ isOrdered: false });
      world.later(ms / 4, () => sim.reload({ isOrdered: true }));
    },
    // The jobs that are running are the likeliest to let their successor start too early.
    removal: () => {
      const recent = checker.jobs.filter(({ sequence, tag }) => sequence && tag !== 'noise').slice(-20);
      const running = checker.running.filter(({ sequence }) => sequence !== undefined);
      for (const jobs of [running, recent, recent]) if (jobs.length > 0) operator.remove(dice.pick(jobs));
    },
    redrive: () => operator.redrive(),
  };
}

/** Injects a fault at a random place. */
export function cause(sim: OrderSimulation, trouble: Trouble): void {
  const { world, checker, scenario, hosts, home } = sim;
  const { dice } = world;
  const [host, worker] = [dice.chance(0.5) ? home : dice.pick(hosts), dice.pick(sim.workers)];
  const ms = dice.between(1, dice.pick([50, 500, 2000, LONGEST_FAULT]));
  const pause = (process: SimProcess) => {
    world.trace(`${process.name} pauses`);
    process.pause();
    world.later(ms, () => process.resume());
  };
  // A queue in memory ends with its process.
  const restart = (how: 'stop' | 'crash') => (scenario.storage === 'memory' && host === home) || host.restart(how, ms);
  const troubles: Record<Trouble, () => unknown> = {
    ...diskTroubles(sim, home, ms),
    ...networkTroubles(sim, ms),
    ...operatorTroubles(sim, ms),
    'worker stop': () => worker.restart('stop', ms),
    'worker crash': () => worker.restart('crash', ms),
    'worker pause': () => pause(worker.process),
    'dispatcher stop': () => restart('stop'),
    'dispatcher crash': () => restart('crash'),
    'crash during a commit': () => {
      diskTroubles(sim, home, COMMIT_WINDOW)['slow disk']();
      world.later(dice.between(50, COMMIT_WINDOW), () => scenario.storage === 'memory' || home.restart('crash', ms));
    },
    'dispatcher pause': () => pause(host.process),
    'skipped burst': () => {
      if (checker.jobs.length > BURST || scenario.groups.some(({ tag }) => tag === undefined)) return;
      checker.count('bursts that every group skips');
      for (let count = 0; count < BURST; count++) sim.publisher.publish({ tag: 'noise' });
    },
  };
  world.trace(`trouble: ${trouble}, ${ms} ms`);
  checker.count(trouble);
  if (isDisturbing(trouble)) checker.disturb(ms + PATIENCE + LEASE);
  troubles[trouble]();
}
