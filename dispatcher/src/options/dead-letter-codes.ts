// The code of an automatic dead letter queue follows from that of its origin. It exceeds the 32 bits of a service code,
// so it never collides with one, and only admin requests can name it.
import { maxCode } from './units.js';

const OFFSET = 10_000_000_000;

/** The highest code that an admin request can name. */
export const maxAdminCode = OFFSET + maxCode;

/** Returns the code of a queue's automatic dead letter queue. */
export const automaticCodeOf = (origin: number): number => OFFSET + origin;

/** Returns the code that decides a queue's permissions and home node: its own, or that of its origin. */
export const originCodeOf = (code: number): number => (code > OFFSET ? code - OFFSET : code);

/** Returns the code of the queue that the option `deadLetter` names, or 0. */
export const deadLetterCodeOf = ({ deadLetter }: { readonly deadLetter: number | 'drop' }): number =>
  deadLetter === 'drop' ? 0 : deadLetter;
