import { queueChanges } from '../../routing/queue-diff.js';
import type { ReloadReport } from '../context.js';
import { invalid } from '../input.js';
import type { Action } from '../operation.js';

export const reload: Action = {
  right: 'reload',
  summary: 'Reloads the configuration file. Either all changes are applied or none.',
  inputs: {
    dryRun: { description: 'Report the changes without applying them.', type: 'boolean', default: false },
    discard: { description: 'Apply stricter queue limits even if they delete stored messages.', type: 'boolean' },
    digest: {
      description:
        'The "digest" of a dry run. Nothing is applied if the files or the active configuration have changed since.',
      type: 'string',
    },
    all: {
      description:
        'Make every node of the cluster reload its own file. "nodes" has the changes or the "error" of each.',
      type: 'boolean',
    },
  },
  check({ digest, all }) {
    if (digest !== undefined && all === true)
      invalid('all and digest cannot be combined: each node has its own digest');
  },
  async run(dispatcher, { dryRun, discard, digest, all }) {
    const options = { discard: discard === true, ...(typeof digest === 'string' && { digest }) };
    const report = reportOf(await dispatcher.reloadFile(dryRun as boolean, options));
    // In a cluster, each node gets the request without `all`.
    if (all === true) return { nodes: [{ node: '', ...report }] };
    const differing = dispatcher.cluster?.nodes().flatMap(({ node, differs }) => (differs ? node : [])) ?? [];
    return differing.length === 0 || dryRun === true ? report : { ...report, differing };
  },
};

function reportOf({ diff, queues, ended, moved, effects = [], digest }: ReloadReport): object {
  const { added, removed, changed } = diff.services;
  return {
    unchanged: diff.unchanged,
    added: added.map(({ name }) => name),
    removed: removed.map(({ name }) => name),
    changed: changed.map(({ after, fields }) => ({ name: after.name, fields })),
    queues: queueChanges(queues),
    live: diff.live,
    restart: diff.restart,
    ended,
    moved,
    effects,
    ...(digest !== undefined && { digest }),
  };
}
