// A return handler that delivers every Nth response to the subscribers, starting with the first. A final response is
// always delivered.
//
//   "modules": {
//     "returnHandlers": { "sample": { "path": "../examples/return-handlers/sample.mjs", "options": { "every": 10 } } }
//   },
//   "services": [{ "code": 1001, "returnHandlers": ["broadcast", "sample"] }]
//
// A subscriber selects the handler by name: client.subscribe(1001, { return: 'sample' }). The handler is created once.
// `open` is called for each lane (the subscribers of a stream with the same options) and returns that lane's state.

import { Flag, OFFSET, readU32 } from 'trunkline/proto';

/** @returns {import('trunkline/dispatcher').ReturnHandler} */
export default function sample({ every = 10 } = {}) {
  if (!Number.isInteger(every) || every < 1) throw new Error('"every" must be an integer of at least 1');
  return {
    open(lane) {
      let seen = 0;
      return {
        // The buffer holds consecutive messages, each starting with its length.
        deliver(buffer, start, end) {
          for (let at = start; at < end; at += readU32(buffer, at)) {
            const final = (buffer[at + OFFSET.flags] & Flag.FINAL) !== 0;
            if (seen++ % every !== 0 && !final) continue;
            for (const member of lane.members) member.send(buffer, at, at + readU32(buffer, at), 1);
          }
        },
      };
    },
  };
}
