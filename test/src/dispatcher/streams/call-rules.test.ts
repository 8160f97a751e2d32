import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as rules from '../../../../dispatcher/dist/streams/answers/call-rules.js';
import { CENTRE, CODE, standalone } from '../../support/topologies.js';

const SERVICES = {
  undeclared: {},
  cached: { cache: '1m', deadline: '1h' },
  declared: { serves: 'calls', deadline: '1m' },
  'declared and cached': { serves: 'calls', deadline: '1m', cache: '1m' },
};
const RULES = [
  rules.worksTowardsResult,
  rules.failsWithoutRetry,
  rules.mayBeReordered,
  rules.endsWithAnswer,
  rules.isAbandoned,
];

// The last column has one character for each of `RULES`, and one for `isRunningCall`.
const TABLE = [
  ['undeclared', 'a caller', 'xxx--x'],
  ['undeclared', 'a subscriber', '------'],
  ['undeclared', 'a caller and a subscriber', '-----x'],
  ['undeclared', 'no reader', 'x-----'],
  ['cached', 'a caller', 'xxxx-x'],
  ['cached', 'a subscriber', 'x--x-x'],
  ['cached', 'a caller and a subscriber', 'x--x-x'],
  ['cached', 'no reader', 'x--x-x'],
  ['declared', 'a caller', 'xxxx-x'],
  ['declared', 'a subscriber', '---x-x'],
  ['declared', 'a caller and a subscriber', '---x-x'],
  ['declared', 'no reader', 'x--xxx'],
  ['declared and cached', 'a caller', 'xxxx-x'],
  ['declared and cached', 'a subscriber', 'x--x-x'],
  ['declared and cached', 'a caller and a subscriber', 'x--x-x'],
  ['declared and cached', 'no reader', 'x--xxx'],
] as const;

for (const [service, readers, expected] of TABLE) {
  test(`the call rules for ${readers} of a service that is ${service}`, async () => {
    const { system, provide, client, advance } = await standalone({ linger: '10s', ...SERVICES[service] });
    await provide((subscription) => void subscription.live());
    // A subscriber joins the run of a caller, but not the other way round.
    if (readers === 'a caller' || readers === 'a caller and a subscriber') void client().request(CODE);
    await advance(10);
    const subscription = readers === 'a caller' ? undefined : client().subscribe(CODE);
    await advance(10);
    if (readers === 'no reader') subscription!.close();
    await advance(10);
    const [stream] = system.dispatchers.get(CENTRE)!.registry.streamsOf(CODE);
    const results = [...RULES.map((rule) => rule(stream!)), rules.isRunningCall(stream!, stream!.upstreams[0]!)];
    assert.equal(results.map((result) => (result ? 'x' : '-')).join(''), expected);
  });
}
