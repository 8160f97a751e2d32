// A return handler that delivers every Nth response to the subscribers, starting with the first. Tombstones and a
// final response are always delivered.
//
//   "modules": {
//     "returnHandlers": { "sample": { "path": "../examples/return-handlers/sample.mjs", "options": { "every": 10 } } }
//   },
//   "services": [{ "code": 1001, "returnHandlers": ["broadcast", "sample"] }]
//
// A subscriber selects the handler by name: client.subscribe(1001, { return: 'sample' }). Each lane (the subscribers
// of a stream with the same options) has its own count.

import { returnHandler } from 'trunkline/dispatcher';

export default function sample({ every = 10 } = {}) {
  if (!Number.isInteger(every) || every < 1) throw new Error('"every" must be an integer of at least 1');
  return returnHandler((lane) => {
    let seen = 0;
    return (message) => {
      if (seen++ % every === 0 || message.removed) lane.send(message);
    };
  });
}
