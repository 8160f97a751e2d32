// Peers of the first released version and of today talk with each other, in every direction.
import { test } from 'node:test';
import { converse } from './conversation.js';
import { nameNoFeatures } from './no-features.js';
import { buildReleased, missingHistory, RELEASED, today } from './versions.js';

// needs no history, and is all there is without one
test('peers that name no feature work with each other', (t) => {
  nameNoFeatures(t);
  return converse(t, { dispatchers: [today, today], provider: today, clients: [today, today] });
});

const missing = await missingHistory();
if (missing !== undefined) {
  console.error(`${RELEASED} is not in this clone, so its packages are not tried. A whole clone has it: ${missing}`);
} else {
  const released = await buildReleased();

  test('SDKs of the released version work with the dispatcher of today', (t) =>
    converse(t, { dispatchers: [today, today], provider: released, clients: [released, released] }));

  test('SDKs of today work with the dispatcher of the released version', (t) =>
    converse(t, { dispatchers: [released, released], provider: today, clients: [today, today] }));

  test('the dispatcher is updated under programs of both versions', (t) =>
    converse(t, { dispatchers: [released, today], provider: released, clients: [released, today] }));
}
