import type { TestContext } from 'node:test';
import { payload } from '@trunkline/proto';

/** Until the end of the test no greeting of this process names a feature. */
export function nameNoFeatures(t: TestContext): void {
  const { hello, welcome } = payload;
  for (const greeting of [hello, welcome] as payload.Codec<{ features: string[] }>[]) {
    const { encode } = greeting;
    greeting.encode = (fields) => encode({ ...fields, features: [] });
    t.after(() => {
      greeting.encode = encode;
    });
  }
}
