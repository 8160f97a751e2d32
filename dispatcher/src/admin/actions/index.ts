import { brokerActions } from '../amqp/actions.js';
import type { ReloadReport } from '../context.js';
import { type Action, atBroker } from '../operation.js';
import { queueActions } from './queues.js';

/** What an operator can do, by the name in `do`. */
export const actions: Readonly<Record<string, Action>> = {
  kick: {
    right: 'kick',
    at: 'named',
    summary: 'Ends a session for good: the peer does not come back by itself.',
    inputs: {
      session: {
        description: 'Its id in the view "sessions".',
        type: 'integer',
        minimum: 1,
        maximum: Number.MAX_SAFE_INTEGER,
        required: true,
      },
    },
    run: async (dispatcher, { session }) => ({ kicked: dispatcher.kick(session as number) }),
  },
  reload: {
    right: 'reload',
    summary: 'Reads the configuration file again and applies it, whole or not at all.',
    inputs: {
      dryRun: { description: 'Only tell what would change.', type: 'boolean', default: false },
    },
    run: async (dispatcher, { dryRun }) => reportOf(await dispatcher.reloadFile(dryRun as boolean)),
  },
  ...queueActions,
  ...atBroker(brokerActions),
};

function reportOf({ diff, ended, moved }: ReloadReport): object {
  const { added, removed, changed } = diff.services;
  return {
    unchanged: diff.unchanged,
    added: added.map(({ name }) => name),
    removed: removed.map(({ name }) => name),
    changed: changed.map(({ after, fields }) => ({ name: after.name, fields })),
    live: diff.live,
    restart: diff.restart,
    ended,
    moved,
  };
}
