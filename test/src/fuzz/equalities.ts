// Random filters that consist mostly of equalities, and messages that often meet them.
import type { AttributeValue } from '@trunkline/proto';
import { ClaimsTemplate } from '../../../dispatcher/dist/filters/claims-template.js';
import type { Dice } from '../support/simulated-runtime.js';

const numbers = [0, -0, 1, 17, 1.5, 2 ** 53, 2 ** 60, 1e300, 2n ** 53n, 2n ** 53n + 1n, 2n ** 60n, 2n ** 64n - 1n];
const spelled = ['0', '1', '17', '17.0', '1.5', '9007199254740992', '9007199254740993'];
const others = ['', 'a', 'A', 'true', 'null', 'bytes 1,2', true, false];
const literals = [
  ...['0', '-0.0', '1', '1u', '1.0', '17', '17u', '0x11', '1.5', '1e300', 'true', 'false', 'null', 'b"\\x01\\x02"'],
  ...['9007199254740992', '9007199254740992.0', '9007199254740993', '9007199254740993u', '1152921504606846976.0'],
  ...['18446744073709551615u', '18446744073709551615.0', '[1]', '{"id": 1}', '35 / dyn(2)', '1 / 0', '"1" + "7"'],
  ...[...spelled, ...others].map((value) => JSON.stringify(value)),
];
const claims = ['claims.x', 'claims["x"]', 'claims.org.id', 'claims.absent', 'string(claims.x)', 'int(claims.x)'];
const fields = [
  ...['attrs.x', 'attrs["x"]', 'attrs.y', 'body.x', 'body["x"]', 'body.o.id', 'body["o"].id', 'body.list[0]'],
  ...['body.list["0"]', 'body["o.id"]', 'string(body.x)', 'int(attrs.x)', 'body.x.lowerAscii()', 'has(attrs.y)'],
  ...['dyn(tag)', 'body[key]', 'attrs.constructor'],
];
const conditions = ['attrs.y > 0', 'body.x < "b"', 'body.x / 2 == 8', 'attrs.x != 17', '(body.x == 1 || tag == "a")'];

/** @param focus Limits the fields, so that many filters compare the same ones. */
export function randomEqualities(dice: Dice, focus = fields.length): string {
  const conjuncts = Array.from({ length: dice.pick([1, 1, 1, 2, 2, 3, 10]) }, (_, at) => {
    if (at > 0 && dice.chance(0.3)) return dice.pick(conditions);
    if (dice.chance(0.1)) return `${dice.pick(['key', 'tag'])} == ${dice.pick(['"a"', '"17"', 'claims.x'])}`;
    const operands = [dice.pick(fields.slice(0, focus)), dice.pick(dice.chance(0.3) ? claims : literals)];
    // The type check refuses a conversion that is compared with another type.
    return dice.shuffle(operands.map((each) => (/^\w+\(|\)$/.test(each) ? `dyn(${each})` : each))).join(' == ');
  });
  const text = (conjuncts.length > 1 ? dice.shuffle(conjuncts) : conjuncts).join(' && ');
  const claim = () => dice.pick([...numbers, ...spelled, ...others, null]);
  return new ClaimsTemplate(text).bind({ x: claim(), org: { id: claim() } });
}

/** @param isTyped Leaves out the strings that spell numbers. */
export function randomFields(dice: Dice, isTyped = false) {
  const scalars = [...numbers, ...(isTyped ? [] : spelled), ...others];
  const member = () => dice.pick<unknown>([...scalars, null, [1], { id: 1 }]);
  const attribute = () => dice.pick<AttributeValue>([...scalars, Number.NaN, Uint8Array.of(1, 2)]);
  const some = <T>(entries: Record<string, T>) =>
    Object.fromEntries(Object.entries(entries).filter(() => dice.chance(0.9)));
  return {
    key: dice.pick(['a', '17', 'x']),
    tag: dice.pick(['a', '17', '']),
    attrs: some({ x: attribute(), y: attribute() }),
    body: some({ x: member(), o: { id: member() }, list: [member()], 'o.id': member() }),
  };
}
