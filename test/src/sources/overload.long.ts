import { test } from 'node:test';
import { checkOverload, PLACES } from './overload-places.js';

for (const [name, place] of Object.entries(PLACES)) {
  test(`${name}: a long overload with retries leaves useful work, and ends`, (t) => checkOverload(t, place, 3, 60));
}
