import type { ViewRow } from '../columns.js';
import type { Command } from '../command.js';
import { effectLines } from '../effects.js';
import { Exit, Failure } from '../exit.js';
import { toJson } from '../json.js';
import { stdout } from '../output.js';
import { adminOptions, adminRequest, withClient } from './admin.js';

/** The dispatcher waits 20 seconds for the other nodes, and as long for itself. */
const CLUSTER_TIMEOUT = 45_000;
const CUT_OFF =
  'warning: this node is not in contact with its cluster, and may not know all nodes; reload each node that is not listed at its own address';

export const reload: Command = {
  name: 'reload',
  summary: 'reload the configuration file of a running dispatcher',
  count: { min: 0, max: 0 },
  options: {
    'dry-run': { help: 'check the file and print the changes and their effects, without applying them' },
    all: { help: 'reload every node of the cluster, each from its own file (default timeout: 45s)' },
    discard: { help: 'apply stricter queue limits even if they delete stored messages' },
    ...adminOptions,
    json: { help: 'print the changes as JSON' },
  },
  details:
    'Equivalent to SIGHUP. An invalid file changes nothing; some settings need a restart. Exit codes: 3 invalid configuration, 4 timeout.',
  run: (input) =>
    withClient(input, 'reload', async (client) => {
      const [isDryRun, all] = [input.flag('dry-run'), input.flag('all')];
      const terms = {
        ...(isDryRun && { dryRun: true }),
        ...(input.flag('discard') && { discard: true }),
        ...(all && { all }),
      };
      const report = await adminRequest(client, input, { do: 'reload', ...terms }, all ? CLUSTER_TIMEOUT : undefined);
      const results = (report.nodes ?? [report]) as Result[];
      if (input.flag('json')) stdout.json(toJson(report));
      else
        for (const line of [...results.flatMap((each) => linesOf(each, isDryRun)), ...differences(report)])
          stdout.line(line);
      if (report.cutOff === true && !input.flag('json')) stdout.line(CUT_OFF);
      const failed = results.filter(({ error }) => error !== undefined);
      if (failed.length === 0) return Exit.OK;
      const exit = failed.every(({ error }) => error!.code === 'TIMEOUT') ? Exit.TIMEOUT : Exit.REFUSED;
      const names = failed.map(({ node }) => node).join(', ');
      throw new Failure(
        exit,
        `the ${isDryRun ? 'dry run' : 'reload'} failed at ${failed.length} of ${results.length} nodes: ${names}`,
      );
    }),
};

/** The outcome of a reload at one dispatcher. */
type Result = ViewRow & { node?: string; error?: { code: string; message: string } };

function linesOf(result: Result, isDryRun: boolean): string[] {
  const { node, error } = result;
  const lines = error
    ? `${error.code}: ${error.message}`.split('\n')
    : [...changes(result, isDryRun), ...effectLines(result)];
  return node ? [`node ${node}:`, ...lines.map((line) => `  ${line}`)] : lines;
}

function differences({ differing = [] }: ViewRow): string[] {
  const advice = 'make the files of all nodes agree, and run "trunkline reload --all"';
  return (differing as string[]).map((node) => `warning: node ${node} has a different configuration; ${advice}`);
}

function entryChanges({ added = [], removed = [], changed = [] }: ViewRow, prefix = ''): Record<string, unknown> {
  const entries = (changed as { name: string; fields: string[] }[]).map(
    ({ name, fields }) => `${name} (${fields.join(', ')})`,
  );
  return { [`${prefix}added`]: added, [`${prefix}removed`]: removed, [`${prefix}changed`]: entries };
}

function changes(report: ViewRow, isDryRun: boolean): string[] {
  const { unchanged, queues = {}, live, restart } = report;
  if (unchanged === true) return ['no change'];
  const parts = {
    ...entryChanges(report),
    ...entryChanges(queues as ViewRow, 'queues '),
    [isDryRun ? 'would apply' : 'applied']: live,
    'needs a restart': restart,
  };
  return Object.entries(parts).flatMap(([title, names]) => {
    const list = (names as string[]).join(', ');
    return list === '' ? [] : [`${title}: ${list}`];
  });
}
