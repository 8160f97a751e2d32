import type { SimProcess } from '../../support/simulated-runtime.js';
import type { Wire } from '../network.js';
import type { TierProvider } from '../tier-provider.js';
import { LEASE, TOPOLOGIES } from '../tiers.js';
import { DRAIN, type Trouble } from './scenario.js';
import type { CallSimulation } from './simulation.js';

/** The detection of a silent peer, reconnections through all tiers, and a change of owner. */
const RECOVERY = 23_000 + LEASE;

/** Starts a trouble, and tells the model for how long it may delay, repeat or fail calls. */
export function makeTrouble(sim: CallSimulation, trouble: Trouble): void {
  const { world, model, network, tiers } = sim;
  const { dice } = world;
  const time = dice.pick([100, 1500, 4000, 12_000]);
  const [provider, host] = [dice.pick(sim.providers), dice.pick(tiers.hosts)];
  const interrupt = (ms = 0) => model.interrupt(ms + time + RECOVERY);

  function onWire(dialler: string, disturb: (wire: Wire) => void): string {
    const wire = dice.pick([...network.wires].filter((each) => each.dialler.name.startsWith(dialler)));
    if (wire === undefined) return 'nothing';
    disturb(wire);
    return `${wire.dialler.name} to ${wire.acceptor.name}`;
  }

  /** An edge or node that loses a cluster node takes its requests to another one. */
  function onLink(disturb: (wire: Wire) => void): string {
    return onWire('dispatcher', (wire) => {
      const isNode = wire.acceptor.name.startsWith('dispatcher-0') && TOPOLOGIES[tiers.topology].nodes > 1;
      if (isNode) interrupt();
      disturb(wire);
    });
  }

  /** The streams of a node that loses its last provider have none until they have moved. */
  function isLastOfNode(): boolean {
    const nodesOf = ({ process }: TierProvider) =>
      [...network.wires].filter(({ dialler }) => dialler === process).map(({ acceptor }) => acceptor);
    const served = sim.providers.filter((each) => each !== provider && each.isServing).flatMap(nodesOf);
    return served.length === 0 || nodesOf(provider).some((node) => !served.includes(node));
  }

  const reset = (wire: Wire) => network.break(wire, 1);

  function partition({ dialler, acceptor }: Wire): void {
    network.block(dialler.name, acceptor.name);
    world.later(time, () => network.unblock(dialler.name, acceptor.name, dice.chance(0.5)));
  }

  function pause(process: SimProcess): string {
    process.pause();
    world.later(time, () => process.resume());
    return process.name;
  }

  const troubles: Record<Trouble, () => string> = {
    'caller reset': () => onWire('caller', reset),
    'caller partition': () => onWire('caller', partition),
    'caller pause': () => pause(dice.pick(sim.callers).process),
    'link reset': () => onLink(reset),
    'link partition': () => onLink(partition),
    reload() {
      sim.reloads++;
      tiers.reload(host.tier, 50);
      return `tier ${host.tier}`;
    },
    'provider deployment'() {
      // An edge that finds no provider tries each node in turn, and one may start the call as the edge leaves it.
      if (tiers.topology === 'relay and cluster' && isLastOfNode()) interrupt();
      provider.restart(true, time);
      return provider.process.name;
    },
    'provider crash'() {
      interrupt();
      provider.restart(false, time);
      return provider.process.name;
    },
    'provider pause'() {
      interrupt();
      return pause(provider.process);
    },
    'provider reset'() {
      interrupt();
      return onWire('provider', reset);
    },
    'dispatcher crash'() {
      interrupt();
      tiers.restart(host, false, time);
      return host.name;
    },
    'dispatcher restart'() {
      interrupt(DRAIN);
      tiers.restart(host, true, time);
      return host.name;
    },
    'dispatcher pause'() {
      interrupt();
      return pause(host.process);
    },
  };

  model.disturb(time + RECOVERY);
  model.count(trouble);
  world.trace(`trouble: ${trouble} of ${troubles[trouble]()} for ${time} ms`);
}
