import { readJson, writeJson } from '@trunkline/proto/internal';
import { paramsText } from '../../core/columns.js';
import type { Core } from '../../core/core.js';
import { isObject } from '../../options/json.js';
import type { Stream } from '../../streams/stream.js';
import type { AdminContext } from '../context.js';
import { isCommand } from './shown-params.js';

/** Maximum number of streams analyzed per service. */
const MAX_EXAMINED = 100_000;
/**
 * Maximum number of distinct field names analyzed in a service's params. More names than this suggest that the names
 * are really data.
 */
const MAX_MEMBERS = 64;
/** Number of params fields that are also analyzed in pairs. The fields with the most distinct values are chosen. */
const MAX_PAIRED = 8;

/** The number of upstream subscriptions that would remain, and be saved, if clients omitted certain params fields. */
interface Saving {
  readonly members: readonly ParamsMember[];
  readonly upstreams: number;
  readonly saved: number;
}

interface Examined {
  readonly params: string;
  readonly subscribers: number;
}

/**
 * One node's input to the sharing analysis: a sample of a service's streams, and the number of streams assigned to the
 * node.
 */
export interface SharingPart {
  readonly streams: readonly Examined[];
  readonly owned: number;
}

/** Maximum total length of the params that one node contributes, in characters. */
const MAX_PART = 1024 * 1024;

const encoder = new TextEncoder();

/** Statistics of one params field across all analyzed streams. */
class ParamsMember {
  readonly values = new Set<number>();
  /** Indexes of the streams that have this field. `parts` holds the field's hash in each of these streams. */
  readonly streams: number[] = [];
  readonly parts: number[] = [];

  constructor(readonly name: string) {}
}

/**
 * Finds the params fields that prevent similar requests from sharing an upstream subscription. Each stream is
 * represented by the sum of the hashes of its fields, so omitting a field is a subtraction.
 */
export async function sharingOf(
  dispatcher: AdminContext,
  code: number,
  streams: Iterator<Examined> = shareableStreams(dispatcher, code),
): Promise<object> {
  const { core, registry } = dispatcher;
  const sums: number[] = [];
  /**
   * A second hash per stream that treats `1` like `"1"` and null like a missing field. Finds params that differ only in
   * notation.
   */
  const loose: number[] = [];
  const members = new Map<string, ParamsMember>();
  let subscribers = 0;
  let total = 0;
  const examine = (stream: Examined): undefined => {
    total++;
    if (sums.length >= MAX_EXAMINED) return;
    subscribers += stream.subscribers;
    const index = sums.length;
    let sum = 0;
    let looseSum = 0;
    for (const [name, value] of membersOf(stream.params)) {
      const part = hash(`${name}:${writeJson(value)}`);
      sum += part;
      if (value !== null) looseSum += hash(`${name}:${typeof value === 'object' ? writeJson(value) : String(value)}`);
      let member = members.get(name);
      if (member === undefined && members.size < MAX_MEMBERS) {
        member = new ParamsMember(name);
        members.set(name, member);
      }
      member?.values.add(part);
      member?.streams.push(index);
      member?.parts.push(part);
    }
    sums.push(sum);
    loose.push(looseSum);
  };
  await core.background.each(streams, examine);

  const savings: Saving[] = [];
  const all = [...members.values()];
  const varying = all.filter(({ values }) => values.size > 1).sort((a, b) => b.values.size - a.values.size);
  const paired = varying.slice(0, MAX_PAIRED);
  const choices = [
    ...all.map((member) => [member]),
    ...paired.flatMap((one, index) => paired.slice(index + 1).map((other) => [one, other])),
  ];
  const distinct = new DistinctNumbers(core, sums.length);
  for (const choice of choices) savings.push(await savingOf(choice, sums, distinct));
  savings.sort((a, b) => b.saved - a.saved);
  const single = savings.filter((saving) => saving.members.length === 1);
  const two = savings.find((saving) => saving.members.length === 2);
  return {
    code,
    service: registry.service(code)?.definition.name ?? '',
    streams: total,
    examined: sums.length,
    subscribers,
    members: single.map(({ members: [member], upstreams, saved }) => {
      const { name, streams, values } = member!;
      return { name, streams: streams.length, values: values.size, upstreams, saved };
    }),
    // Report a pair of params fields if omitting both lets far more requests share a subscription than omitting any one
    // field. This happens with correlated fields, such as a user ID and a session ID.
    ...(two !== undefined && two.saved > 2 * (single[0]?.saved ?? 0)
      ? { together: { names: two.members.map(({ name }) => name), upstreams: two.upstreams, saved: two.saved } }
      : {}),
    writtenDifferently: sums.length - (await distinct.count(loose)),
  };
}

/** Commands never share a stream, and even the field names of their params can be a user's data. */
function* shareableStreams({ registry }: AdminContext, code: number): Generator<Stream> {
  for (const stream of registry.streamsOf(code)) if (!isCommand(stream)) yield stream;
}

export async function sharingPart(dispatcher: AdminContext, code: number): Promise<SharingPart> {
  const streams: Examined[] = [];
  let length = 0;
  let owned = 0;
  await dispatcher.core.background.each(shareableStreams(dispatcher, code), ({ params, subscribers, service }) => {
    if (service.placement?.isHere(code, params) !== false) owned++;
    length += params.length;
    if (length <= MAX_PART) streams.push({ params, subscribers });
    return undefined;
  });
  return { streams, owned };
}

/** Finds the params fields that prevent requests from sharing an upstream subscription, across all cluster nodes. */
export async function sharingOfParts(
  dispatcher: AdminContext,
  code: number,
  parts: readonly SharingPart[],
): Promise<object> {
  const all = new Map<string, Examined>();
  await dispatcher.core.background.each(parts.flatMap(({ streams }) => streams).values(), ({ params, subscribers }) => {
    all.set(params, { params, subscribers: subscribers + (all.get(params)?.subscribers ?? 0) });
    return undefined;
  });
  const streams = Math.max(
    all.size,
    parts.reduce((sum, { owned }) => sum + owned, 0),
  );
  return { ...(await sharingOf(dispatcher, code, all.values())), streams };
}

async function savingOf(
  members: readonly ParamsMember[],
  sums: readonly number[],
  distinct: DistinctNumbers,
): Promise<Saving> {
  const left = new Float64Array(sums);
  for (const { streams, parts } of members) {
    for (let index = 0; index < streams.length; index++) left[streams[index]!]! -= parts[index]!;
  }
  const upstreams = await distinct.count(left);
  return { members, upstreams, saved: sums.length - upstreams };
}

/** Counts the distinct values in a sequence of numbers, in time slices. One instance is reused for many counts. */
class DistinctNumbers {
  private readonly mask: number;
  /**
   * Open-addressing hash table of the values seen. Each slot is stamped with the pass that filled it, so the table
   * never needs clearing.
   */
  private readonly numbers: Float64Array;
  private readonly counts: Uint32Array;
  private current = 0;

  /** @param max Maximum number of values per count. The values must already be hashes. */
  constructor(
    private readonly core: Core,
    max: number,
  ) {
    const places = 2 ** Math.ceil(Math.log2(2 * max + 2));
    this.mask = places - 1;
    this.numbers = new Float64Array(places);
    this.counts = new Uint32Array(places);
  }

  async count(all: Iterable<number>): Promise<number> {
    const { mask, numbers, counts } = this;
    const current = ++this.current;
    let found = 0;
    await this.core.background.each(all[Symbol.iterator](), (number) => {
      let place = number & mask;
      while (counts[place] === current && numbers[place] !== number) place = (place + 1) & mask;
      if (counts[place] === current) return undefined;
      counts[place] = current;
      numbers[place] = number;
      found++;
      return undefined;
    });
    return found;
  }
}

/** Returns the fields of object params. Any other params value is treated as one unnamed field. */
function membersOf(params: string): [string, unknown][] {
  if (params === '') return [];
  const text = paramsText(params);
  try {
    // Parse large integers exactly, because rounding to a double could make different values equal.
    const value = /\d{16}/.test(text) ? readJson(encoder.encode(text), text) : (JSON.parse(text) as unknown);
    if (isObject(value)) return Object.entries(value);
    return [['', value]];
  } catch {
    return [['', text]];
  }
}

/** Returns a hash below 2^46, so that the sum of 100 hashes is exact in a double. */
function hash(text: string): number {
  let high = 0xdeadbeef;
  let low = 0x41c6ce57;
  for (let index = 0; index < text.length; index++) {
    const unit = text.charCodeAt(index);
    high = Math.imul(high ^ unit, 2654435761);
    low = Math.imul(low ^ unit, 1597334677);
  }
  high = Math.imul(high ^ (high >>> 16), 2246822507) ^ Math.imul(low ^ (low >>> 13), 3266489909);
  low = Math.imul(low ^ (low >>> 16), 2246822507) ^ Math.imul(high ^ (high >>> 13), 3266489909);
  return (low >>> 0) * 2 ** 14 + (high >>> 18);
}
