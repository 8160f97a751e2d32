import { action } from './queue-action.js';

export const purge = action(
  {
    name: 'purge',
    summary: 'delete all messages in a queue',
    operands: 'CODE',
    operandCount: 1,
    options: {},
    details: 'Exit codes: 3 request rejected, 4 timeout.',
  },
  () => ({ do: 'purge' }),
  ({ purged }) => `${purged} messages dropped`,
);
