import { LEASE } from '../tiers.js';
import { LATE, PROPAGATION } from './model.js';
import { IN_LINK } from './readers.js';
import type { Trouble } from './scenario.js';
import type { KindSimulation } from './simulation.js';
import { LONGEST_DELAY } from './sources.js';

/** Three heartbeats, and the interval in which silence is noticed. */
const DETECTION = 8000;
/** The longest time until a peer notices that a machine has crashed. */
const CRASH_NOTICED = 4000;
/** Reconnections through all tiers, a change of owner, and a handler's slowest start. */
const RECOVERY = 15_000 + LEASE + LONGEST_DELAY;
/** In bytes per millisecond. A busy value or table needs about 46. */
export const THIN_LINK = 16;

/** Starts a trouble, and tells the model for how long it may go unnoticed and interrupt the streams. */
export function makeTrouble(sim: KindSimulation, trouble: Trouble): void {
  const { world, model, network, tiers, sources } = sim;
  const { dice } = world;
  const time = dice.pick([100, 1500, 4000, 12_000]);
  const [provider, host] = [dice.pick(sim.providers), dice.pick(tiers.hosts)];
  const wire = dice.pick([...network.wires]);
  const goesSilent = () => {
    const from = world.now;
    model.blind(Math.min(time, DETECTION) + PROPAGATION);
    // The first sign of life precedes the backlog.
    world.later(time, () => model.blind(PROPAGATION, from));
  };
  const troubles: Record<Trouble, () => string> = {
    'provider crash'() {
      model.blind(CRASH_NOTICED + PROPAGATION);
      provider.restart(false, time);
      return provider.process.name;
    },
    'provider deployment'() {
      provider.restart(true, time);
      return provider.process.name;
    },
    'provider pause': () => pause(provider.process),
    'dispatcher crash'() {
      model.blind(CRASH_NOTICED + PROPAGATION);
      tiers.restart(host, false, time);
      return host.name;
    },
    'dispatcher restart'() {
      tiers.restart(host, true, time);
      return host.name;
    },
    'dispatcher pause': () => pause(host.process),
    reset() {
      if (wire !== undefined) network.break(wire, 1);
      return `${wire?.dialler.name} to ${wire?.acceptor.name}`;
    },
    partition() {
      if (wire === undefined) return 'nothing';
      const names = [wire.dialler.name, wire.acceptor.name] as const;
      goesSilent();
      network.block(...names);
      world.later(time, () => network.unblock(...names, dice.chance(0.5)));
      return names.join(' and ');
    },
    reload() {
      sim.reloads++;
      tiers.reload(host.tier, 50);
      return `tier ${host.tier}`;
    },
    outage() {
      sources.setDown(true);
      world.later(time, () => sources.setDown(false));
      return 'the sources';
    },
    exception() {
      sources.throwInEvents();
      return 'the events';
    },
    'thin link'() {
      const { process, name } = host;
      // A slow reader can still hold such data after the link has recovered.
      model.delayLink(LATE + IN_LINK, 3 * time + 2 * LATE + IN_LINK);
      network.pages.set(process, 2 * THIN_LINK);
      world.later(3 * time, () => network.pages.delete(process));
      model.disturb(3 * time + RECOVERY);
      return name;
    },
  };

  function pause(process: typeof host.process): string {
    goesSilent();
    process.pause();
    world.later(time, () => process.resume());
    return process.name;
  }

  if (trouble !== 'reload') model.disturb(time + RECOVERY);
  model.count(trouble);
  world.trace(`trouble: ${trouble} of ${troubles[trouble]()} for ${time} ms`);
}
