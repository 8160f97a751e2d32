import { readU32 } from '@trunkline/proto/internal';
import type { LaneMember, ReturnHandler } from '../handlers.js';

/**
 * Load-balances responses within a group of subscribers. Each response goes to the subscriber with the smallest
 * backlog, with ties broken round-robin. Only the first subscriber receives the stream's retained responses.
 */
export const group: ReturnHandler = {
  snapshots: false,
  check: (options) => (options.group === '' ? 'the return handler "group" requires a group name' : undefined),
  open(lane) {
    let turn = 0;
    const next = (): LaneMember => {
      const { members } = lane;
      let best = members[turn % members.length]!;
      for (let step = 1; step < members.length; step++) {
        const member = members[(turn + step) % members.length]!;
        if (member.load < best.load) best = member;
      }
      turn = (members.indexOf(best) + 1) % members.length;
      return best;
    };
    return {
      deliver(buffer, start, end) {
        for (let at = start; at < end; at += readU32(buffer, at)) {
          if (lane.members.length === 0) return;
          next().send(buffer, at, at + readU32(buffer, at), 1);
        }
      },
    };
  },
};
