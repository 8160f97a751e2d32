import { invalid } from '../input.js';
import type { Action } from '../operation.js';

export const acceptStore: Action = {
  right: 'reload',
  summary: 'Lets a home join its cluster with another store than before, which gives up the messages of that one.',
  inputs: {},
  async run({ cluster }) {
    if (await cluster?.acceptStore?.()) return { node: cluster!.self };
    return invalid('this dispatcher has no store that awaits a confirmation: connect to the refused node itself');
  },
};
