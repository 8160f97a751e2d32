import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HEADER_BYTES, paramsKey, payload, singleMessage, Type } from '@trunkline/proto/internal';
import fc from '../support/fast-check.js';

/** A message type of the generated protobuf codec, used as the reference. */
interface Generated {
  encode(value: object): { finish(): Uint8Array };
}

const schema = new URL('../../../proto/dist/generated/schema.js', import.meta.url);
const { trunkline } = (await import(schema.href)) as { trunkline: Record<string, Generated> };

const bytes = fc.uint8Array({ maxLength: 200 });
const text = fc.oneof(
  fc.string({ unit: 'binary-ascii', maxLength: 160 }),
  fc.string({ unit: 'grapheme', maxLength: 20 }),
);
const u32 = fc.oneof(fc.nat({ max: 300 }), fc.integer({ min: 0, max: 0xffffffff }));
const u64 = fc.oneof(u32, fc.maxSafeNat());
const start = fc.record({
  from: fc.constantFrom(0, 1, 2),
  sequence: u64,
  epoch: fc.uint8Array({ maxLength: 140 }),
  count: u64,
});

interface Kind {
  readonly codec: payload.Codec<object>;
  readonly values: fc.Arbitrary<object>;
}

const kinds: Record<string, Kind> = {
  Request: {
    codec: payload.request as payload.Codec<object>,
    values: fc.record(
      {
        request: u32,
        params: bytes,
        filter: text,
        returnHandler: text,
        group: text,
        rate: u32,
        overflow: text,
        start,
      },
      { requiredKeys: [] },
    ),
  },
  Upstream: {
    codec: payload.upstream as payload.Codec<object>,
    values: fc.record({ params: bytes }, { requiredKeys: [] }),
  },
  Cancel: {
    codec: payload.cancel as payload.Codec<object>,
    values: fc.record({ request: u32 }, { requiredKeys: [] }),
  },
  Accepted: {
    codec: payload.accepted as payload.Codec<object>,
    values: fc.record(
      {
        request: u32,
        epoch: bytes,
        snapshot: fc.boolean(),
        resumed: fc.boolean(),
        status: text,
        late: fc.boolean(),
        count: u32,
      },
      { requiredKeys: [] },
    ),
  },
  Status: {
    codec: payload.status as payload.Codec<object>,
    values: fc.record({ state: text, reason: text, source: fc.boolean() }, { requiredKeys: [] }),
  },
  Gap: {
    codec: payload.gap as payload.Codec<object>,
    values: fc.record({ count: u64, first: u64, last: u64, reason: text, request: u32 }, { requiredKeys: [] }),
  },
  Published: {
    codec: payload.published as payload.Codec<object>,
    values: fc.record(
      {
        stored: fc.array(u64, { maxLength: 40, size: 'max' }),
        refused: fc.array(fc.record({ first: u64, count: u64, code: text, message: text, retryable: fc.boolean() }), {
          maxLength: 1,
        }),
      },
      { requiredKeys: [] },
    ),
  },
  Settle: {
    codec: payload.settle as payload.Codec<object>,
    values: fc.record(
      {
        call: u32,
        ranges: fc.array(u64, { maxLength: 40, size: 'max' }),
        delayMs: u64,
        reason: text,
        begun: u64,
        stop: fc.boolean(),
        idle: u32,
      },
      { requiredKeys: [] },
    ),
  },
};

/** Converts byte arrays of any class to plain arrays, for comparison. */
function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return [...value];
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, plain(member)]));
}

/** Returns the normalized result of `read`, or 'unreadable' if it throws. */
function outcome(read: () => object): unknown {
  try {
    return plain(read());
  } catch {
    return 'unreadable';
  }
}

for (const [name, { codec, values }] of Object.entries(kinds)) {
  test(`${name}: encodes and decodes like the generated codec`, async () => {
    await fc.assert(
      fc.property(values, (value) => {
        const encoded = codec.encode(value);
        assert.deepEqual([...encoded], [...trunkline[name]!.encode(value).finish()]);
        const message = singleMessage({ type: Type.REQUEST }, encoded);
        assert.deepEqual(plain(payload.readPayload(codec, message, 0)), plain(codec.decode(encoded)));
      }),
    );
  });

  test(`${name}: decodes arbitrary bytes like the generated codec`, async () => {
    // Bias the input towards bytes that look like field tags.
    const piece = fc.oneof(
      fc.constantFrom(
        0x08,
        0x0a,
        0x10,
        0x12,
        0x18,
        0x1a,
        0x20,
        0x22,
        0x28,
        0x2a,
        0x30,
        0x3a,
        0x42,
        0x00,
        0x01,
        0x02,
        0x80,
      ),
      fc.nat({ max: 255 }),
    );
    const garbage = fc.array(piece, { maxLength: 24 }).map((list) => Uint8Array.from(list));
    await fc.assert(
      fc.property(garbage, (encoded) => {
        const message = singleMessage({ type: Type.REQUEST }, encoded);
        const read = outcome(() => payload.readPayload(codec, message, 0));
        assert.deepEqual(
          read,
          outcome(() => codec.decode(message.subarray(HEADER_BYTES))),
        );
      }),
      { numRuns: 2000 },
    );
  });
}

test('writeUpstream encodes a binary string like the equivalent bytes', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 400 }), (params) => {
      const encoded = payload.upstream.encode({ params });
      assert.deepEqual(writtenBytes(payload.writeUpstream(paramsKey(params))), [...encoded]);
      const message = singleMessage({ type: Type.REQUEST }, encoded);
      assert.equal(payload.readPayload(payload.upstreamKey, message, 0).key, paramsKey(params));
    }),
  );
});

function writtenBytes({ bytes, length }: payload.Written): number[] {
  return [...bytes.subarray(0, length)];
}

test('writeRequest matches request.encode for byte and string params, and keyedRequest decodes the result', async () => {
  const start = { from: payload.StartFrom.AFTER, sequence: 7, epoch: Uint8Array.of(1, 2, 3), count: 300 };
  const more = { filter: 'key == "ä"', returnHandler: 'latest', group: 'g', rate: 3, overflow: 'block' };
  const none = { filter: '', returnHandler: '', group: '', rate: 0, overflow: '' };
  const ascii = fc.string({ unit: 'binary-ascii', maxLength: 200 });
  await fc.assert(
    fc.property(ascii, fc.boolean(), fc.integer({ min: 1, max: 2 ** 32 - 1 }), (text, plainly, request) => {
      const asked = plainly ? none : more;
      const params = new TextEncoder().encode(text);
      const encoded = payload.request.encode({ request, params, ...asked, start });
      assert.deepEqual(writtenBytes(payload.writeRequest(request, params, asked, start)), [...encoded]);
      assert.deepEqual(writtenBytes(payload.writeRequest(request, text, asked, start)), [...encoded]);
      const message = singleMessage({ type: Type.REQUEST }, encoded);
      const { key, ...read } = payload.readPayload(payload.keyedRequest, message, 0);
      assert.equal(key, text);
      assert.deepEqual(plain({ ...read, params: [] }), plain({ ...payload.request.decode(encoded), params: [] }));
    }),
  );
});

test('keyedRequest decodes arbitrary params as a binary string', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300 }), (params) => {
      const message = singleMessage({ type: Type.REQUEST }, payload.request.encode({ request: 1, params }));
      assert.equal(payload.readPayload(payload.keyedRequest, message, 0).key, paramsKey(params));
    }),
  );
});

test('writeAccepted matches accepted.encode, and keyedAccepted decodes the result', async () => {
  const values = fc.record({
    request: fc.nat({ max: 2 ** 32 - 1 }),
    epoch: fc.uint8Array({ maxLength: 200 }),
    snapshot: fc.boolean(),
    resumed: fc.boolean(),
    status: fc.constantFrom('', 'live', 'stale', 'ä'),
    late: fc.boolean(),
    count: fc.maxSafeNat(),
  });
  await fc.assert(
    fc.property(values, (value) => {
      const written = payload.accepted.encode(value);
      assert.deepEqual(writtenBytes(payload.writeAccepted(value)), [...written]);
      const read = { ...value, epoch: paramsKey(value.epoch), reason: '', source: false };
      assert.deepEqual(payload.keyedAccepted.decode(written), read);
      assert.deepEqual(
        payload.readPayload(payload.keyedAccepted, singleMessage({ type: Type.ACCEPTED }, written), 0),
        read,
      );
    }),
  );
});

test('accepts a WELCOME whose display name contains a lone surrogate', () => {
  const welcome = payload.welcome.encode({ nonce: Uint8Array.of(1), name: 'team XYZ', credit: 7 });
  welcome.set([0xed, 0xa0, 0xbd], Buffer.from(welcome).indexOf('XYZ'));
  const { name, credit } = payload.welcome.decode(welcome);
  assert.deepEqual([name, credit], ['team ???', 7]);
});
