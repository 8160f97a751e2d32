import { invalid } from '../input.js';
import type { Action } from '../operation.js';

export const kickUser: Action = {
  right: 'kick',
  at: 'all',
  summary: 'Closes all sessions, HTTP streams and AMQP connections of a user. The credentials remain valid.',
  inputs: {
    user: {
      description: 'Name of the user, token, key or certificate.',
      type: 'string',
      maxLength: 256,
      required: true,
    },
  },
  async run({ authenticator, core }, { user }) {
    // Anonymous clients and other nodes have an empty name.
    if (user === '') invalid('user must not be empty');
    const logins = [...authenticator.principals.values()].filter(({ current }) => current.name === user);
    let kicked = 0;
    core.bulkTasks.each(logins.values(), (login) => {
      if (login.kick()) kicked++;
    });
    await core.bulkTasks.settled();
    return { kicked };
  },
};
