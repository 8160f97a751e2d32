// Services with `authorize`, beside the same services as public ones.
import { call, defineContract, events, value } from '@trunkline/contract';
import * as z from 'zod';
import { NO_RERUNS, Order, openDispatcher, order, range, repeat, tokenOf, until } from './setup.mjs';

const DELIVERIES = 100_000;
const REQUESTS = 2000;
const USERS_PER_TEAM = 20;
const Team = z.object({ team: z.int() });
const member = value(1, { perUser: true, params: Team, body: z.boolean() });
const servicesOf = (code, access) => ({
  latest: value(code, { params: Team, body: Order, ...access }),
  orders: events(code + 1, { params: Team, body: Order, ...access }),
  lookup: call(code + 2, { params: Team.extend({ id: z.int() }), body: Order, ...access }),
});
const variants = { trunkline: servicesOf(10, { authorize: member }), baseline: servicesOf(20, { public: true }) };
const contract = defineContract({
  member,
  ...Object.fromEntries(
    Object.values(variants).flatMap((own) => Object.values(own).map((each) => [`s${each.code}`, each])),
  ),
});
const teamOf = (user) => Math.floor(user / USERS_PER_TEAM);

/**
 * Returns a case whose size is the number of users.
 * @param sideOf Returns the measurement for the services of one variant.
 */
const comparison = (name, title, unit, sideOf) => ({
  name,
  title: `authorize: ${title}, N users`,
  baseline: 'a public service',
  unit,
  sizes: [100, 1000],
  async open(size, stack) {
    const dispatcher = await openDispatcher(stack, { contract, user: { subscribe: ['10-22'] } });
    const { provider, connectUser } = dispatcher;
    provider.provideQuery(member, () => true, NO_RERUNS);
    const [users, tokens] = [[], await Promise.all(range(size, tokenOf))];
    for (const n of range(size)) users.push(await connectUser(n));
    const sides = {};
    for (const [side, services] of Object.entries(variants)) {
      const streams = [];
      provider.provideQuery(services.latest, ({ params }) => order(params.team), NO_RERUNS);
      provider.provide(services.orders, (subscription) => void streams.push(subscription));
      provider.provideCall(services.lookup, ({ params }) => order(params.id));
      sides[side] = await sideOf({ ...dispatcher, ...services, users, tokens, streams, stack });
    }
    return sides;
  },
});

/** Measures events that reach all users. `listen` calls its second argument for each event of one user. */
async function deliveries({ users, streams, serverCpu }, listen) {
  let missing = 0;
  for (const n of users.keys()) await listen(n, () => void missing--);
  await until(() => streams.length === users.length / USERS_PER_TEAM);
  return serverCpu(async () => {
    missing = DELIVERIES;
    for (const event of range(DELIVERIES / users.length, order))
      for (const stream of streams) while (!stream.respond(event)) await stream.drained();
    await until(() => missing === 0);
    return DELIVERIES;
  });
}

export default [
  comparison(
    'authorize-subscribe',
    'a subscription with a new decision',
    'subscription',
    ({ users, latest, totalCpu }) => {
      let firstTeam = 0;
      const subscribe = async (n) => {
        const { promise, resolve } = Promise.withResolvers();
        const params = { team: firstTeam + teamOf(n) };
        await using _subscription = users[n % users.length].subscribe(latest, { params }, resolve);
        await promise;
      };
      return totalCpu(() => {
        firstTeam += REQUESTS;
        return repeat(REQUESTS, 50, subscribe);
      });
    },
  ),
  comparison('authorize-deliver', 'events over the SDK', 'delivery at the dispatcher', (setup) =>
    deliveries(setup, (n, count) =>
      setup.users[n].subscribe(setup.orders, { params: { team: teamOf(n) } }, count).accepted(),
    ),
  ),
  comparison('authorize-sse', 'server-sent events', 'delivery at the dispatcher', (setup) =>
    deliveries(setup, async (n, count) => {
      const path = `/services/${setup.orders.code}/stream?params.team=${teamOf(n)}`;
      const response = await setup.send(path, { token: setup.tokens[n], headers: { accept: 'text/event-stream' } });
      // Only an order has this character.
      const marker = '@'.charCodeAt(0);
      response.on('error', () => {});
      response.on('data', (bytes) => {
        for (let at = bytes.indexOf(marker); at >= 0; at = bytes.indexOf(marker, at + 1)) count();
      });
    }),
  ),
  comparison('authorize-call', 'a call over the SDK', 'call', ({ users, lookup, totalCpu }) => {
    const request = (id, n = id % users.length) => users[n].request(lookup, { params: { team: teamOf(n), id } });
    return totalCpu(() => repeat(REQUESTS, 16, request));
  }),
  comparison('authorize-http', 'a call over HTTP', 'call at the dispatcher', ({ tokens, lookup, fetch, serverCpu }) => {
    const request = (id, n = id % tokens.length) =>
      fetch(`/services/${lookup.code}/request`, { token: tokens[n], body: JSON.stringify({ team: teamOf(n), id }) });
    return serverCpu(() => repeat(REQUESTS, 16, request));
  }),
];
