import { brokerActions } from '../amqp/actions.js';
import { instanceInput } from '../input.js';
import { type Action, atBroker } from '../operation.js';
import { findSession } from '../views/sessions.js';
import { acceptStore } from './accept-store.js';
import { backupActions } from './backup.js';
import { invalidate } from './invalidate.js';
import { kickCredential, kickUser } from './kick-user.js';
import { queueActions } from './queues.js';
import { reload } from './reload.js';
import { resumeSource } from './resume-source.js';

/** All admin actions, keyed by the value of the request's `do` field. */
export const actions: Readonly<Record<string, Action>> = {
  kick: {
    right: 'kick',
    at: 'named',
    summary: 'Closes a session permanently. The client does not reconnect automatically.',
    inputs: {
      session: {
        description: 'Session ID, as listed by the "sessions" view.',
        type: 'integer',
        minimum: 1,
        maximum: Number.MAX_SAFE_INTEGER,
        required: true,
      },
      ...instanceInput,
    },
    run: async (dispatcher, { session, instance }) => ({
      kicked: findSession(dispatcher, session, instance) !== undefined && dispatcher.kick(session as number),
    }),
  },
  reload,
  invalidate,
  resumeSource,
  acceptStore,
  kickUser,
  kickCredential,
  ...queueActions,
  ...backupActions,
  ...atBroker(brokerActions),
};
