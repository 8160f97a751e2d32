import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compileRestriction } from '../../../../dispatcher/dist/access/role-expressions.js';

const values = { params: { team: 'red' }, claims: { orgs: [{ teams: ['blue'] }, { teams: ['red'] }] } };

function allows(expression: string): boolean {
  const { condition } = compileRestriction(expression);
  const readers = condition.names.map((name) => () => values[name as keyof typeof values]);
  return condition.matches(readers, undefined, undefined);
}

test('a restriction that reads params and claims can nest two macros, like a filter', () => {
  assert.equal(allows('claims.orgs.exists(org, params.team in org.teams)'), true);
  assert.equal(allows('claims.orgs.all(org, params.team in org.teams)'), false);
  assert.equal(allows('claims.orgs.exists(org, org.teams.exists(team, team == params.team))'), true);
  const third = 'claims.orgs.exists(org, org.teams.exists(team, [team].exists(each, each == params.team)))';
  assert.throws(() => allows(third), /macros may be nested at most 2 deep/);
});
