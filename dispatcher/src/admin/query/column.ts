import type { ListColumn, Moment } from './list.js';

type ColumnValue<Row, T> = (row: Row, at: Moment) => T;

/** The kinds of columns, each with what it says to whoever reads it for the first time. */
export const integer = <Row>(description: string, value: ColumnValue<Row, number>): ListColumn<Row> => ({
  type: 'integer',
  description,
  value,
});
/** A number that only grows. */
export const counter = <Row>(description: string, value: ColumnValue<Row, number>): ListColumn<Row> => ({
  ...integer(description, value),
  counts: true,
});
export const text = <Row>(description: string, value: ColumnValue<Row, string>): ListColumn<Row> => ({
  type: 'string',
  description,
  value,
});
export const flag = <Row>(description: string, value: ColumnValue<Row, boolean>): ListColumn<Row> => ({
  type: 'boolean',
  description,
  value,
});
export const array = <Row>(description: string, value: ColumnValue<Row, readonly unknown[]>): ListColumn<Row> => ({
  type: 'array',
  description,
  value,
});

/** The date of a moment of the clock, ms since 1970. */
export function dateOf(moment: number, { now, date }: Moment): number {
  return Math.round(date - now + moment);
}

/** Written down here, as each evaluation of a literal makes an object, and lists look at 100,000 params a second. */
const PRINTABLE = /^[\x20-\x7e]*$/;
/** Everybody who watches a list asks for the same row, one after the other. */
let lastPrintable = '';
const strictUtf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** The params of a stream as text where they are UTF-8, otherwise as hex. */
export function paramsText(params: string): string {
  // most are ASCII, which is what it looks like
  if (params === lastPrintable || PRINTABLE.test(params)) {
    lastPrintable = params;
    return params;
  }
  const bytes = Uint8Array.from(params, (char) => char.charCodeAt(0));
  try {
    return strictUtf8.decode(bytes);
  } catch {
    return `0x${Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('')}`;
  }
}
