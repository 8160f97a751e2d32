import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SECRET } from '../../support/shared-secret.js';
import { errorsOf } from './helpers.js';

const params = { type: 'object', properties: { team: { type: 'string' } }, required: ['team'] };
const member = { code: 1, kind: 'value', perUser: true, params, body: { type: 'boolean' } };
const JWT = { jwt: { secret: SECRET, defaultRole: 'user' } };

function errors({ service = {}, role = {}, who = JWT as object, more = {} }): string[] {
  const access = { roles: { user: { subscribe: 'all', ...role } }, ...who };
  return errorsOf({ access, ...more }, { services: { member, rooms: { code: 2, kind: 'table', params, ...service } } });
}

test("a contract's service that end users can use is not public by omission", () => {
  for (const who of [JWT, { anonymous: 'user' }]) {
    const [error, ...others] = errors({ who });
    assert.match(
      error!,
      /shop.json:.*"user" can request "rooms".*perUser, authorize or public: true.*"claims".*"acknowledge"$/,
    );
    assert.deepEqual(others, []);
  }
});

test('a filter does not protect a call, which would still run', () => {
  const role = { filter: 'key == claims.sub' };
  assert.equal(errors({ role, service: { kind: 'call', deadline: '1s' } }).length, 1);
});

test('a condition on claims alone protects only the service for which it is written', () => {
  for (const rule of ['claims.email_verified == true', 'claims.groups.exists(name, name == "staff")']) {
    const roles = [{ restrict: { all: rule } }, { filter: rule }, { restrict: { rooms: rule } }];
    assert.deepEqual(
      roles.map((role) => errors({ role }).length),
      [1, 1, 0],
    );
  }
  assert.deepEqual(errors({ role: { restrict: { all: 'params.team in claims.teams' } } }), []);
});

for (const [what, choice] of Object.entries({
  perUser: { service: { perUser: true } },
  authorize: { service: { authorize: 1 } },
  public: { service: { public: true } },
  'a rule on claims': { role: { restrict: { rooms: 'params.team in claims.teams' } } },
  'a filter on claims': { role: { filter: 'key == claims.sub' } },
  'an acknowledged service': { more: { acknowledge: [{ finding: 'any-user', service: 'rooms' }] } },
  'an acknowledged role': { more: { acknowledge: [{ finding: 'any-user', role: 'user' }] } },
  'a role without the service': { role: { subscribe: ['member'] } },
  'a file without end users': { who: { tokens: [{ name: 'app', role: 'user', sha256: '0'.repeat(64) }] } },
})) {
  test(`${what} lets the dispatcher start`, () => assert.deepEqual(errors(choice), []));
}

test('a service outside a contract is only a finding of the production check', () => {
  assert.deepEqual(errors({ service: { public: true }, more: { services: [{ code: 3 }] } }), []);
});

test('in a file with an authorizer, a service outside a contract is not public by omission either', () => {
  const more = { services: [{ code: 3, name: 'notes' }] };
  const [error, ...others] = errors({ service: { authorize: 1 }, more });
  assert.match(error!, /"user" can request "notes".*"perUser" or "authorize".*"acknowledge"$/);
  assert.deepEqual(others, []);
  const acknowledge = [{ finding: 'any-user', service: 'notes' }];
  assert.deepEqual(errors({ service: { authorize: 1 }, more: { ...more, acknowledge } }), []);
});

test('a contract file is refused an authorizer that is not boolean', () => {
  const services = {
    member: { ...member, body: { type: 'string' } },
    rooms: { code: 2, kind: 'table', params, authorize: 1 },
  };
  assert.match(errorsOf({}, { services })[0]!, /the body of an authorizer must be a boolean/);
});
