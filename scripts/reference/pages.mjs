// The pages of the site's reference, which are generated from the declarations of a built checkout.
import { groups } from '../../cli/dist/commands/index.js';
import { helpOf } from '../../cli/dist/help.js';
import { failureCauses } from '../../dispatcher/dist/core/failure-causes.js';
import { readLimits, tableOfLimits } from './limits.mjs';
import { page, plain, table } from './markdown.mjs';
import { collectMetrics } from './metrics.mjs';

const commandsPage = () =>
  page(
    '# All commands',
    'This is the text of `trunkline COMMAND --help`. [Command line](../command-line.md) is the guide.',
    ...groups.flatMap(({ title, entries }) => [
      `## ${title}`,
      ...entries.flatMap((entry) => [`### ${entry.command.name}`, `\`\`\`text\n${helpOf(entry)}\n\`\`\``]),
    ]),
  );

async function metricsPage() {
  const metrics = (await collectMetrics()).map(({ name, type, help }) => [`\`${name}\``, type, plain(help)]);
  const causes = Object.entries(failureCauses).map(([name, { severity, isRoutine, what, advice }]) => [
    `\`${name}\``,
    isRoutine ? `${severity}, routine` : severity,
    plain(what[1]),
    plain(advice),
  ]);
  return page(
    '# All metrics',
    'A dispatcher omits the metrics of features that it does not use. [Monitoring](../monitoring.md) is the guide.',
    table(['Metric', 'Type', 'Description'], metrics),
    '## Causes of failures',
    'These are the values of the label `cause` in `trunkline_failures_total`.',
    table(['Cause', 'Severity', 'Counts', 'Advice'], causes),
  );
}

const limitsPage = () =>
  page(
    '# All fixed limits',
    '"Rejected" means the error `LIMIT_EXCEEDED`. [Limits](../limits.md) has the configurable limits, and those that follow from them.',
    ...[...Map.groupBy(readLimits(), ({ area }) => area)].flatMap(([area, limits]) => [
      `## ${area}`,
      tableOfLimits(limits),
    ]),
  );

/** Returns the Markdown of each page, by its file name. */
export const referencePages = async () => ({
  'commands.md': commandsPage(),
  'metrics.md': await metricsPage(),
  'limits.md': limitsPage(),
});
