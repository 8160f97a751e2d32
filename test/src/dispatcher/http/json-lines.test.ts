import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DataMessage, encodeMessage, Flag, markedJson, Type, writeJson } from '@trunkline/proto/internal';
import { messageJson, type PrintedMessage } from '../../../../dispatcher/dist/http/json-lines/index.js';
import { Dice } from '../../support/simulated-runtime.js';

function attempt<T>(step: () => T): T | undefined {
  try {
    return step();
  } catch {
    return undefined;
  }
}

/** The plain implementation, which serializes an object of fields and parses each body twice. */
function referenceJson(message: PrintedMessage): string {
  const { deliveries, code, sequence, generation, snapshot = false, publishedAt, id, tag, key } = message;
  const attrs = Object.fromEntries(Object.entries(message.attrs).map(([name, value]) => [name, markedJson(value)]));
  const redelivered = message.redelivered || undefined;
  const contentType = message.contentType || undefined;
  const removed = message.removed || undefined;
  const place = { deliveries, redelivered, code, sequence, generation, snapshot, removed };
  const fields = { ...place, publishedAt, id, tag, key, attrs, contentType };
  const withBody = (all: object, body: string) => `${writeJson(all)!.slice(0, -1)},"body":${body}}`;
  const text = attempt(() => message.text());
  if (text === undefined) return withBody(fields, writeJson({ base64: Buffer.from(message.body).toString('base64') })!);
  if (!message.isJson || attempt(() => JSON.parse(text)) === undefined) return withBody(fields, JSON.stringify(text));
  const json = text.trim().replaceAll(/[\r\n]+/g, ' ');
  const body: unknown = /^["{]/.test(json) ? JSON.parse(json) : undefined;
  const isMarked = typeof body === 'object' && body !== null && 'base64' in body && Object.keys(body).length === 1;
  return withBody(typeof body === 'string' || isMarked ? { ...fields, json: true } : fields, json);
}

const texts = ['', 'a', 'é😀', '"\\', '\n\0\u2028', 'integer 0: 5', '__proto__', '7'];
const attributes = [...texts, 1, -0, 1.5, Number.NaN, -Infinity, 2n ** 63n, true, Uint8Array.of(0, 255)];
const scalars = ['null', 'false', '12.0', '1e400', '12345678901234567890', '""', '"a\\n"', '"é\u2028"', '"\\ud800"'];
const names = ['"base64"', '"base64"', '"\\u0062ase64"', '"a"', '"__proto__"'];

function randomJson(dice: Dice, depth: number): string {
  const spaced = (text: string) => `${dice.pick(['', '', '', ' ', '\t', '\n', '\r', ' \r\n\n '])}${text}`;
  const items = () => Array.from({ length: dice.between(0, 2) }, () => randomJson(dice, depth - 1));
  const shape = depth === 0 ? 0 : dice.between(0, 3);
  if (shape === 0) return spaced(dice.pick(scalars)) + spaced('');
  if (shape === 1) return spaced(`[${items().join()}]`) + spaced('');
  return spaced(`{${items().map((item) => `${spaced(dice.pick(names))}:${item}`)}}`) + spaced('');
}

function randomBody(dice: Dice): Uint8Array {
  const bytes = Buffer.from(dice.pick(['', '', '', '', '', '', '\ufeff', '\u00a0']) + randomJson(dice, 2));
  if (dice.chance(0.1)) bytes[dice.between(0, bytes.length - 1)] = dice.pick([0xff, 0x0a, 0x22]);
  return dice.chance(0.1) ? bytes.subarray(0, dice.between(0, bytes.length)) : bytes;
}

function randomMessage(dice: Dice): PrintedMessage {
  const maybe = <T>(...values: T[]) => dice.pick([undefined, ...values]);
  const flags = dice.chance(0.85) ? Flag.JSON : 0;
  const header = {
    type: Type.RESPONSE,
    flags,
    code: dice.pick([1, 2 ** 32 - 1]),
    sequence: dice.pick([0, 2 ** 53 - 1]),
  };
  const entries = Array.from({ length: dice.between(0, 3) }, () => [
    dice.pick(['a', 'é"', '7']),
    dice.pick(attributes),
  ]);
  const meta = { tag: dice.pick(texts), key: dice.pick(texts), contentType: dice.pick(texts) };
  const bytes = encodeMessage(header, randomBody(dice), { ...meta, attrs: Object.fromEntries(entries) });
  const [snapshot, removed, redelivered] = [maybe(true, false), maybe(true, false), maybe(true, false)];
  const delivery = { deliveries: maybe(0, 3), publishedAt: maybe(0, 1.79e12), id: maybe(...texts) };
  return Object.assign(new DataMessage(bytes, 0), { snapshot, removed, redelivered, ...delivery }) as PrintedMessage;
}

test('property: a JSON line has the same bytes as with the plain implementation', () => {
  const seed = Number(process.env.PROPERTY_SEED || 1);
  const dice = new Dice(seed);
  const reached = { '"json":true,"body":{': 0, '"json":true,"body":"': 0, '},"body":{"base64":"': 0, '"body":[': 0 };
  for (let run = 0; run < 10_000; run++) {
    const message = randomMessage(dice);
    const line = messageJson(message);
    assert.equal(line, referenceJson(message), `seed ${seed}, run ${run}`);
    for (const part of Object.keys(reached) as (keyof typeof reached)[]) if (line.includes(part)) reached[part]++;
  }
  assert.ok(Math.min(...Object.values(reached)) > 20, JSON.stringify(reached));
});

test('a body is parsed once', (t) => {
  const message = new DataMessage(encodeMessage({ type: Type.RESPONSE }, { a: 1 }), 0);
  const parse = t.mock.method(JSON, 'parse');
  messageJson(message);
  assert.equal(parse.mock.callCount(), 1);
});
