import type { SimProcess } from '../../support/simulated-runtime.js';
import type { Wire } from '../network.js';
import { drawOptions, PATIENCE, type Trouble } from './scenario.js';
import type { CommandSimulation } from './simulation.js';

/** The longest fault, which outlasts a dispatcher's patience. */
export const LONGEST_FAULT = PATIENCE + 2000;

const isOfCaller = ({ dialler }: Wire) => dialler.name.startsWith('caller');

function networkTroubles({ world, network, checker }: CommandSimulation, ms: number) {
  const { dice } = world;
  const onWire =
    (act: (wire: Wire) => void, select: (wire: Wire) => boolean = () => true) =>
    () => {
      const wires = [...network.wires].filter(select);
      if (wires.length === 0) return;
      const wire = dice.pick(wires);
      world.trace(`on wire ${wire.id} from ${wire.dialler.name} to ${wire.acceptor.name}`);
      if (!isOfCaller(wire)) checker.permitMoves(ms + PATIENCE);
      act(wire);
    };
  // The link is half-open until its ends notice the cut.
  const cut = (wire: Wire) => network.break(wire, dice.pick([1, 1, ms]));
  const partition = ({ dialler, acceptor }: Wire) => {
    network.block(dialler.name, acceptor.name);
    world.later(ms, () => network.unblock(dialler.name, acceptor.name, dice.chance(0.5)));
  };
  const delay = (wire: Wire) => {
    const direction = wire.direction(dice.chance(0.7));
    direction.spike = ms;
    world.later(300, () => {
      direction.spike = 0;
      if (dice.chance(0.5)) return;
      // As behind a proxy, the delayed requests can arrive after their resends.
      network.break(wire, 1, 1);
      world.later(0, () => wire.dialled.down(wire, 'connection lost'), wire.dialler);
    });
  };
  return {
    'caller cut': onWire(cut, isOfCaller),
    'caller partition': onWire(partition, isOfCaller),
    'caller delay': onWire(delay, isOfCaller),
    cut: onWire(cut),
    partition: onWire(partition),
    delay: onWire(delay),
    'damaged batch': onWire((wire) => {
      wire.direction(dice.chance(0.5)).damage = wire.id % 2 === 0 ? 'loss' : 'double';
    }),
  };
}

/** Injects a fault at a random place, and registers its permitted effects with the checker. */
export function cause(sim: CommandSimulation, trouble: Trouble): void {
  const { world, checker, scenario } = sim;
  const { dice } = world;
  const [host, provider, caller] = [dice.pick(sim.hosts), dice.pick(sim.providers), dice.pick([...sim.callers])];
  const ms = dice.between(1, dice.pick([50, 500, 2000, LONGEST_FAULT]));
  const pause = (process: SimProcess) => {
    world.trace(`${process.name} pauses`);
    process.pause();
    world.later(ms, () => process.resume());
  };
  const suspend = (setting: 'hasService' | 'isPermitted') => {
    sim.reload({ [setting]: false });
    world.later(ms / 4, () => sim.reload({ [setting]: true }));
  };
  const troubles: Record<Trouble, () => void> = {
    ...networkTroubles(sim, ms),
    'caller pause': () => pause(caller.process),
    'dispatcher pause': () => pause(host.process),
    'provider pause': () => pause(provider.process),
    'dispatcher stop': () => host.restart('stop', ms),
    'dispatcher crash': () => host.restart('crash', ms),
    'provider stop': () => provider.restart('stop', ms),
    'provider close': () => provider.restart('close', ms),
    'provider crash': () => provider.restart('crash', ms),
    withdrawal: () => provider.withdraw(ms),
    reload: () => sim.reload({ options: drawOptions(dice, scenario) }),
    'removed service': () => suspend('hasService'),
    'revoked permission': () => suspend('isPermitted'),
    'other user': () => caller.changeUser(),
    eviction: () => {
      checker.evicted(host.process);
      host.dispatcher.core.memory.cache.evict(dice.pick([1, Infinity]));
    },
    'store cut': () => {
      const { name } = host.process;
      sim.leases?.cut(name);
      world.later(ms, () => sim.leases?.restore(name));
    },
    'store lag': () => {
      const { claims } = host;
      if (claims === undefined) return;
      claims.lag = ms / 4;
      world.later(300, () => {
        claims.lag = 0;
      });
    },
    departure: () => {
      caller.depart(dice.chance(0.5));
      sim.addCaller();
    },
  };
  world.trace(`trouble: ${trouble}, ${ms} ms`);
  checker.count(trouble);
  // The successor of a crashed provider is a second one until the dispatcher notices the crash.
  const hasOther = scenario.providers > 1 || trouble === 'provider crash';
  if (hasOther && /provider|withdrawal|dispatcher pause/.test(trouble)) checker.permitMoves(ms + PATIENCE);
  troubles[trouble]();
}
