// The role matrix over time: each way to lose access stops the use of every surface, and affects no other user.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect as connectPublisher } from '@trunkline/publisher';
import type { Principal } from '../../../../dispatcher/dist/access/access.js';
import { rights } from '../../../../dispatcher/dist/options/tables/access.js';
import { quiet } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';
import { namedToken, SecuredDaemon, SigningKey, trusting } from './secured-daemon.js';
import { LIVE, PROVIDED, repeat, SINK, SOURCE, surfaces, User } from './surfaces.js';

/** Time is observed in ticks of a timer in the dispatcher's process, so a stalled machine does not fail the test. */
const TICK_MS = 20;
const TICKS_PER_SECOND = 1000 / TICK_MS;
/** Lifetime of an expiring token, in seconds. Every client must have connected within this time. */
const LIFETIME = 5;
const CLOCK_TOLERANCE = 5;

const services = [
  { code: LIVE },
  { code: `${PROVIDED.from}-${PROVIDED.to}` },
  ...[SOURCE, SINK].map((code) => ({ code, kind: 'queue', storage: 'memory' })),
];
const everything = {
  subscribe: 'all',
  provide: 'all',
  publish: 'all',
  consume: 'all',
  groups: 'all',
  admin: rights,
  amqp: 'all',
};
/** This role keeps its virtual host, so its AMQP connections stay open and only the checks of each use can stop it. */
const nothing = { amqp: { '/': {} } };
const [oldKey, key] = [new SigningKey(), new SigningKey()];

function configuration(t: TestContext, access: object = {}, tokens = ['shared']): object {
  const roles = { owner: everything, granted: everything, nothing };
  const named = [namedToken('owner'), namedToken('bystander', 'owner'), namedToken('user', 'granted')];
  const given = { roles, jwt: trusting(t, oldKey, key), ...access };
  const jwt = { ...given.jwt, roles: Object.keys(given.roles) };
  return { tokens, access: { roles, tokens: named, ...access, jwt } };
}

interface Revocation {
  readonly form?: 'short';
  token(): string;
  /** Resolves at the moment from which the user has no access. */
  revoke(t: TestContext, daemon: SecuredDaemon, user: User): Promise<unknown>;
  /** A surface on which the revocation cannot be expressed. */
  readonly except?: string;
}

const signed = (claims: object = {}) => oldKey.sign({ sub: 'user', role: 'granted', ...claims });
const reloading = (access: object, tokens?: string[]) => (t: TestContext, daemon: SecuredDaemon) =>
  daemon.reload(configuration(t, access, tokens));
const others = [namedToken('owner'), namedToken('bystander', 'owner')];
let expiresAt = 0;

const revocations: Readonly<Record<string, Revocation>> = {
  'a reload that takes the permissions from the role': {
    form: 'short',
    token: () => 'user',
    revoke: reloading({ roles: { owner: everything, granted: nothing } }),
  },
  'a reload that deletes the role of a JWT': {
    token: signed,
    revoke: reloading({ roles: { owner: everything }, tokens: others }),
  },
  'a reload that removes a named token': { token: () => 'user', revoke: reloading({ tokens: others }) },
  'a reload that removes a shared token': { token: () => 'shared', revoke: reloading({}, ['another']) },
  'the withdrawal of a signing key': {
    form: 'short',
    token: signed,
    revoke: (t, daemon) => daemon.reload(configuration(t, { jwt: trusting(t, key) })),
  },
  'a renewal with a lesser token': {
    token: signed,
    except: 'HTTP live view',
    async revoke(_, { local: { dispatcher } }, user) {
      user.token = signed({ role: 'nothing' });
      const lesser = (await dispatcher.authenticator.identify(user.token, '', '')) as Principal;
      for (const { login } of [...dispatcher.peers.values()]) login?.renew(lesser);
      await Promise.all(user.renewals.map((renew) => renew(user.token)));
    },
  },
  'the expiry of a JWT': {
    token() {
      expiresAt = Math.ceil(Date.now() / 1000) + LIFETIME;
      return signed({ exp: expiresAt - CLOCK_TOLERANCE });
    },
    revoke: () => until(() => Date.now() >= expiresAt * 1000, 'the token has expired'),
  },
};

/** Keeps messages flowing to the subscribers and consumers. */
async function feed(t: TestContext, daemon: SecuredDaemon): Promise<void> {
  const owner = await connectPublisher(daemon.local.address, { ...quiet, token: 'owner' });
  t.after(() => owner.close());
  owner.provide(LIVE, (subscription) => repeat(t, () => subscription.respond('text')));
  const channel = await (await daemon.amqp('owner')).channel();
  repeat(t, () => owner.publish(SOURCE, 'text'));
  repeat(t, () => channel.publish('amq.fanout', '', Buffer.from('text')));
}

/** Defines the tests of the short form, or of the remaining revocations. */
export function testRevocations(form: 'short' | 'long'): void {
  for (const [title, revocation] of Object.entries(revocations)) {
    if ((revocation.form ?? 'long') === form) testRevocation(title, revocation);
  }
}

function testRevocation(title: string, { token, revoke, except }: Revocation): void {
  test(`${title} stops the use of every surface within a second`, async (t) => {
    const daemon = await SecuredDaemon.start(t, services, configuration(t));
    await feed(t, daemon);
    let tick = 0;
    const clock = setInterval(() => tick++, TICK_MS);
    t.after(() => clearInterval(clock));
    const names = Object.keys(surfaces).filter((name) => name !== except);
    const start = async (user: User) => {
      const lastUse = new Map<string, number>();
      const started = await Promise.allSettled(
        names.map((name) => surfaces[name]!({ t, daemon, user, used: () => void lastUse.set(name, tick) })),
      );
      assert.deepEqual(
        started.filter(({ status }) => status === 'rejected'),
        [],
      );
      return (since: number) => names.filter((name) => (lastUse.get(name) ?? -1) >= since);
    };
    const bystanderUses = await start(new User('bystander', 'bystander', PROVIDED.from));
    const user = new User('user', token(), PROVIDED.from + 2);
    const userUses = await start(user);
    const allInUse = async (uses: typeof userUses, since: number) => {
      await until(() => uses(since).length === names.length, 'every surface is in use').catch(() => {});
      assert.deepEqual(uses(since), names);
    };
    await allInUse(userUses, 0);

    await revoke(t, daemon, user);
    const deadline = tick + TICKS_PER_SECOND;
    await until(() => tick >= deadline, 'a second of ticks has passed', Number.POSITIVE_INFINITY);
    // The bystander shows that messages and updates still flow, so the user would have received some as well.
    await allInUse(bystanderUses, deadline);
    await allInUse(bystanderUses, tick + 1);
    assert.deepEqual(userUses(deadline), []);
    assert.deepEqual(
      daemon.audited.filter((line) => /^(bystander|owner) .*(FORBIDDEN|UNAUTHENTICATED)$/.test(line)),
      [],
    );
  });
}
