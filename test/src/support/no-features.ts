import type { TestContext } from 'node:test';
import { payload } from '@trunkline/proto/internal';

/** Removes all protocol features from this process's HELLO and WELCOME messages until the test ends. */
export function announceNoFeatures(t: TestContext): void {
  const { hello, welcome } = payload;
  for (const greeting of [hello, welcome] as payload.Codec<{ features: string[] }>[]) {
    const { encode } = greeting;
    greeting.encode = (fields) => encode({ ...fields, features: [] });
    t.after(() => {
      greeting.encode = encode;
    });
  }
}
