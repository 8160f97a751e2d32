import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configure } from '../../support/memory-dispatcher.js';
import { relayTo } from '../../support/memory-relays.js';
import { authorizer } from './desk.js';

const tickets = { code: 2, params: authorizer.params, authorize: 'member' };

test('an authorizer is named by its name or its code', () => {
  for (const authorize of ['member', 1]) {
    const [member, service] = configure([authorizer, { ...tickets, authorize }]).services;
    assert.deepEqual([member!.isAuthorizer, service!.authorize], [true, { code: 1, scope: ['team'] }]);
  }
});

for (const [what, ofAuthorizer, ofService, message] of [
  ['an unknown name', {}, { authorize: 'membre' }, /no service is named "membre"/],
  ['an unknown code', {}, { authorize: 9 }, /no service has exactly the code 9/],
  ['a range', { code: '10-19' }, {}, /give it a single code/],
  ['a shared authorizer', { perUser: false }, {}, /set "perUser": true/],
  ['a table', { keep: 'lastPerKey' }, {}, /must be a value/],
  ['a pushed authorizer', { push: true }, {}, /needs a provider/],
  ['a cached authorizer', { cache: '1m' }, {}, /must not be cached/],
  ['several providers', { sendHandler: 'all' }, {}, /needs one provider/],
  ['a chain', { authorize: 1 }, {}, /cannot have an authorizer itself/],
  ['undeclared params', { params: undefined }, {}, /must declare its params/],
  ['a param that the service lacks', {}, { params: undefined }, /has the param "team", which this service lacks/],
  ['a relay', {}, { providers: [relayTo('tcp://127.0.0.1:7500')] }, /an edge cannot authorize/],
] as const) {
  test(`"authorize" refuses ${what}`, () => {
    assert.throws(
      () =>
        configure([
          { ...authorizer, ...ofAuthorizer },
          { ...tickets, ...ofService },
        ]),
      message,
    );
  });
}
