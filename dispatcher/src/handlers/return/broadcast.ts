import type { ReturnHandler } from '../handlers.js';

/** Delivers every response immediately to every subscriber. */
export const broadcast: ReturnHandler = {
  open: (lane) => ({
    deliver(buffer, start, end, count) {
      const { members } = lane;
      for (let index = 0; index < members.length; index++) members[index]!.send(buffer, start, end, count);
    },
  }),
};
