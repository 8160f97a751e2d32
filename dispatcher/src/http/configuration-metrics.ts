import type { AdminContext } from '../admin/context.js';
import { label, type MetricSample, type MetricsText } from './metrics-text.js';

/** Adds the problems of the configuration. */
export async function addConfiguration(text: MetricsText, { core, queues, reloader }: AdminContext): Promise<void> {
  text.add('trunkline_reload_refused', 'gauge', '1 if the last configuration reload was refused, otherwise 0.', [
    ['', Number(reloader.refusedAt !== undefined)],
  ]);
  let orphaned = 0;
  await core.background.each(queues.allStored(), ({ served }) => {
    if (!served) orphaned++;
    return undefined;
  });
  const counts = {
    restart: reloader.awaitingRestart.length,
    conflict: reloader.conflicts.length,
    orphaned,
    warning: reloader.warnings,
    unused_store: Number(reloader.ignoresStore),
  };
  text.add(
    'trunkline_configuration_problems',
    'gauge',
    'Settings that need a restart or conflict with stored queues, orphaned queues, warnings and an unused data directory, by kind.',
    Object.entries(counts).map(([kind, count]): MetricSample => [label('kind', kind), count]),
  );
}
