import { sameBytes } from '@trunkline/proto/internal';
import { AmqpError } from '../../codec/reply.js';
import { type FieldTable, type FieldValue, textOf } from '../../codec/table.js';

const KINDS = ['all', 'any', 'all-with-x', 'any-with-x'] as const;

/** The match condition of a binding on a headers exchange. */
export class HeaderMatch {
  private readonly any: boolean;
  private readonly wanted: readonly (readonly [name: string, value: FieldValue])[];

  constructor(bindingArguments: FieldTable) {
    const kind = bindingArguments.get('x-match')?.value;
    this.any = kind === 'any' || kind === 'any-with-x';
    const withX = kind === 'all-with-x' || kind === 'any-with-x';
    this.wanted = [...bindingArguments].filter(([name]) => name !== 'x-match' && (withX || !name.startsWith('x-')));
  }

  /** @throws AmqpError PRECONDITION_FAILED */
  static check(bindingArguments: FieldTable): void {
    const kind = bindingArguments.get('x-match');
    if (kind === undefined || KINDS.some((known) => known === kind.value)) return;
    const given = kind.type === 'S' ? `value ${JSON.stringify(kind.value)}` : 'type';
    throw new AmqpError('PRECONDITION_FAILED', `Invalid x-match field ${given}; expected ${KINDS.join(', ')}`);
  }

  matches(headers: FieldTable): boolean {
    const { any, wanted } = this;
    for (const [name, value] of wanted) {
      const header = headers.get(name);
      // A binding argument of type void matches any value, as long as the header is present.
      const fits = header !== undefined && (value.type === 'V' || sameValue(value, header));
      if (fits === any) return any;
    }
    return !any;
  }
}

/** Whether two field values are equal. Numbers are compared by value, regardless of their field types. */
export function sameValue(one: FieldValue, other: FieldValue): boolean {
  const { value: first } = one;
  const { value: second } = other;
  if (one.type === 'F') return other.type === 'F' && sameTable(one.value, other.value);
  if (one.type === 'A') {
    return (
      other.type === 'A' &&
      one.value.length === other.value.length &&
      one.value.every((each, at) => sameValue(each, other.value[at]!))
    );
  }
  if (one.type === 'D') {
    return other.type === 'D' && one.value.scale === other.value.scale && one.value.value === other.value.value;
  }
  if (one.type === 'S' && other.type === 'S') return textOf(one) === textOf(other);
  if (first instanceof Uint8Array && second instanceof Uint8Array) return sameBytes(first, second);
  return first === second;
}

export function sameTable(one: FieldTable, other: FieldTable): boolean {
  if (one === other) return true;
  if (one.size !== other.size) return false;
  for (const [name, value] of one) {
    const found = other.get(name);
    if (found === undefined || !sameValue(value, found)) return false;
  }
  return true;
}
