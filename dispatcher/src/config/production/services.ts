// The findings about work that is lost or repeated.

import { durationText } from '../../core/words.js';
import { deadLetterCodeOf } from '../../options/dead-letter-codes.js';
import type { Configuration } from '../../routing/configuration.js';
import { quoted } from '../../routing/plan/effect.js';
import { common } from '../../routing/plan/permission-changes.js';
import type { Entries, Finding } from './finding.js';

export function* queueFindings({ queues, access }: Configuration, entries: Entries): Generator<Finding> {
  const deadLetterQueues = new Set(queues.map(({ options }) => options.deadLetter));
  const teams = access?.roles.filter(({ adminQueues }) => adminQueues !== undefined) ?? [];
  for (const { code, name, options } of queues) {
    const deadLetter = deadLetterCodeOf(options);
    const service = entries.ofQueue(code);
    const finding = { at: service.at, service };
    if (options.maxDeliveries === 0 && (deadLetter !== 0 || !deadLetterQueues.has(code))) {
      yield {
        ...finding,
        name: 'endless-retries',
        message: `${quoted(name)} retries a failing job forever: set "maxDeliveries"`,
      };
    }
    for (const { name: role, adminQueues } of teams) {
      const lists = (each: number) => common([{ from: each, to: each }], adminQueues!).length > 0;
      if (!lists(deadLetter) || lists(code)) continue;
      const message = `the role ${quoted(role)} can read and purge the dead letters of ${quoted(name)}, which is not in its "adminQueues": set another "deadLetter"`;
      yield { ...finding, name: 'shared-dead-letters', message };
    }
  }
}

/** The findings about queues of a cluster that depend on one machine. */
export function* replicationFindings({ cluster, queues }: Configuration): Generator<Finding> {
  if (cluster === undefined) return;
  const { home, homes, replicas } = cluster;
  const nodes = new Set(queues.flatMap((queue) => queue.home ?? []));
  if (home !== undefined && (homes?.length ?? 1) === 1) nodes.add(home);
  if (nodes.size > 0) {
    const remedy = 'list several nodes in "cluster.home", and give no queue a "home" of its own';
    const message = `queues are unavailable while their only home (${[...nodes].join(', ')}) is down: ${remedy}`;
    yield { name: 'single-home', at: ['cluster'], message };
  }
  if (homes !== undefined && replicas === 1) {
    const message = 'the log of the replicated queues is on one NATS server: run three, and set "replicas" to 3';
    yield { name: 'single-replica', at: ['cluster', 'replicas'], message };
  }
}

export function* drainFindings({ services, drain }: Configuration, entries: Entries): Generator<Finding> {
  for (const definition of services) {
    const { name, deadline = 0, keep } = definition;
    // The deadline of a table limits its load, which a restart repeats anyway.
    if (deadline <= drain || keep.mode === 'lastPerKey') continue;
    const service = entries.ofService(definition);
    const message = `a shutdown cuts off the calls of ${quoted(name)} before their deadline of ${durationText(deadline)}: raise "drain" to that, and the time before SIGKILL with it`;
    yield { name: 'short-drain', at: service.at, service, message };
  }
}
