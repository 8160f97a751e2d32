import { statSync } from 'node:fs';
import { join } from 'node:path';
import { silentLog, TrunklineError } from '@trunkline/proto/internal';
import { nodeContext } from '@trunkline/proto/internal/connect';
import { systemUptime } from '@trunkline/proto/internal/node';
import { Queues } from '../queues/index.js';
import type { Configuration } from '../routing/configuration.js';
import { needsAttention } from '../routing/plan/effect.js';
import { measureQueues, planQueues, preventsStartup } from '../routing/plan/queue-effects.js';
import { QueueHomes } from '../routing/queue-homes.js';
import { SqliteStore, storeFiles } from '../stores/index.js';
import type { ConfigurationProblem } from './problems.js';

interface Findings {
  readonly problems: ConfigurationProblem[];
  readonly warnings: ConfigurationProblem[];
}

/** Compares a configuration with the queues in its data directory, as startup does, without changing them. */
export async function checkStore(configuration: Configuration, directory: string): Promise<Findings> {
  const { clock, timers, flusher } = nodeContext({ name: 'check' });
  const queues = new Queues({
    ...{ clock, timers, flusher, log: silentLog, date: () => Date.now(), uptime: systemUptime },
    store: new SqliteStore({ directory, readOnly: true }),
    manualStart: true,
    compile: (text) => ({ text, matches: () => true }),
  });
  try {
    if (statSync(join(directory, storeFiles[0]), { throwIfNoEntry: false })?.size) await queues.open();
    await measureQueues(configuration, queues);
    return compare(configuration, queues);
  } catch (error) {
    const isLocked = error instanceof TrunklineError && error.code === 'STORE_LOCKED';
    const reason = isLocked ? 'a dispatcher is using them; run "trunkline reload --dry-run"' : (error as Error).message;
    const message = `the stored queues were not checked: ${reason}`;
    return { problems: [], warnings: [{ path: '$.dataDirectory', message }] };
  } finally {
    queues.discard('the check has ended');
    await queues.store?.close();
    timers.close();
  }
}

function compare(configuration: Configuration, queues: Queues): Findings {
  const homes = new QueueHomes(configuration);
  // A copy of replicated queues may be outdated, so it never prevents startup. Check it as if the node took over.
  const isCopy = homes.isStandby;
  if (isCopy) homes.current = configuration.cluster?.node;
  const isLocal = (code: number) => homes.of(code) === undefined;
  const found: Findings = { problems: [], warnings: [] };
  const { conflicts, effects } = planQueues(configuration, queues, { isLocal });
  for (const conflict of conflicts) {
    const list = preventsStartup(conflict) && !isCopy ? found.problems : found.warnings;
    list.push({ path: '$.services', message: conflict.message });
  }
  for (const { text } of effects.filter(needsAttention)) found.warnings.push({ path: '$.services', message: text });
  for (const entry of queues.allStored()) {
    const { code } = entry.declaration;
    if (!entry.orphaned || queues.storedCount(entry) === 0 || (homes.has(code) && isLocal(code))) continue;
    const message = `the data directory holds messages of queue ${code}, which this dispatcher would not serve`;
    found.warnings.push({ path: '$.services', message });
  }
  return found;
}
