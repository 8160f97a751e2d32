import { checkPrecision } from '../../proto/dist/wire/json.js';
import { decodeParams, encodeParams } from '../../proto/dist/wire/params.js';

/**
 * Rewrites JSON in the canonical form of params, so that the console shares streams with other clients. Returns an empty
 * string for a blank text.
 * @throws Error that names `what` if the text is not JSON, or a number that would be rounded.
 */
export function canonicalJson(text: string, what: string): string {
  if (text.trim() === '') return '';
  let canonical: string;
  try {
    canonical = new TextDecoder().decode(encodeParams(decodeParams(new TextEncoder().encode(text.trim()))));
  } catch {
    throw new Error(`${what} must be valid JSON`);
  }
  checkPrecision(text.trim());
  return canonical;
}
