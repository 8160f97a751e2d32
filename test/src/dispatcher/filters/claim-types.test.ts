import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClaimsTemplate, unbound } from '../../../../dispatcher/dist/filters/claims-template.js';

const claims = { id: 42, big: 2n ** 63n, name: 'a"})', ids: [7], names: ['a'], none: [], nil: null, orgs: [{ id: 1 }] };
const problemsOf = (text: string) =>
  new ClaimsTemplate(text)
    .findUnfit(claims, { text: '7', number: 7 })
    .map((found) => Object.values(found).join(' '))
    .join();

test('finds the claims that are missing or have another type', () => {
  for (const [text, expected] of Object.entries({
    'params.text == claims.sub': 'sub missing',
    'body.org == claims.org["id"]': 'org.id missing',
    'params.text != claims.id': 'id number string',
    'claims.big == key': 'big number string',
    'params.number == claims.name': 'name string number',
    'tag == claims.names': 'names list string',
    'key == claims.nil': 'nil null string',
    'params.text in claims.ids': 'ids[] number string',
    'params.text == claims.ids[0]': 'ids[] number string',
    'key in claims.name': 'name string list',
    'claims.id in ["a"]': 'id number string',
    'claims.orgs.exists(org, org.id == params.text)': 'orgs[].id number string',
    'key.startsWith(claims.id)': 'id number string',
    'key == "user-" + claims.id': 'id number string',
    'claims.name > 2': 'name string number',
    'claims.name % 2 == 0': 'name string number',
    'size(claims.id) > 0': 'id number string',
    '!claims.name': 'name string boolean',
    'key == string(claims.ids)': 'ids list string',
    'has(claims.id) && key == claims.id': 'id number string',
    'key == claims.ids || key in claims.ids': 'ids[] number string',
  }))
    assert.equal(problemsOf(text), expected, text);
});

test('accepts conversions, alternatives, optional claims and unknown operands', () => {
  for (const text of [
    'params.text == string(claims.id) && params.number == claims.big',
    'params.text in claims.ids.map(each, string(each))',
    'key == claims.names || key in claims.names',
    'key == claims.name || key in claims.name',
    'has(claims.org) && claims.org.admin',
    'claims.nil != null && key in claims.none',
    'body.id == claims.id && params.other == claims.id',
    'claims.names.exists(claims, claims == key)',
  ])
    assert.equal(problemsOf(text), '', text);
});

test('the values of claims can be removed from a bound filter', () => {
  const text = 'body.a == claims.name && body.b in claims.orgs && body.c == "dyn({})"';
  assert.equal(unbound(new ClaimsTemplate(text).bind(claims)), text);
});
