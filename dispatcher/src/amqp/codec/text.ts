/*
 * AMQP short strings are arbitrary bytes, and clients do send binary correlation IDs, routing keys and header names. In
 * a string that is not valid UTF-8, each byte above 127 is represented by the lone surrogate U+DC00 + byte. Valid UTF-8
 * never decodes to a lone surrogate, so every byte sequence has its own string and is encoded back unchanged.
 */

/** Maximum length of an AMQP short string, in bytes. */
export const MAX_SHORT = 255;

const ESCAPE = 0xdc00;
const ESCAPED_BYTE = /([\udc80-\udcff])/u;
const strict = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const lenient = new TextDecoder('utf-8', { ignoreBOM: true });
const encoder = new TextEncoder();

/** Decodes UTF-8. Returns undefined if the bytes are not valid UTF-8. */
export function decodeUtf8(bytes: Uint8Array): string | undefined {
  const text = lenient.decode(bytes);
  if (!text.includes('\ufffd')) return text;
  try {
    return strict.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Decodes arbitrary bytes to a string from which `encodeText` restores them. */
export function decodeText(bytes: Uint8Array): string {
  return (
    decodeUtf8(bytes) ?? Array.from(bytes, (byte) => String.fromCharCode(byte < 128 ? byte : ESCAPE + byte)).join('')
  );
}

export function encodeText(text: string): Uint8Array {
  if (text.isWellFormed()) return encoder.encode(text);
  // The split puts the escaped bytes at the odd indexes.
  const parts = text.split(ESCAPED_BYTE);
  return Uint8Array.from(
    parts.flatMap((part, index) => (index % 2 === 1 ? [part.charCodeAt(0) - ESCAPE] : [...encoder.encode(part)])),
  );
}

/** Returns a string from JSON or the configuration as it will read after being stored or sent to an AMQP client. */
export function canonicalText(text: string): string {
  return text.isWellFormed() ? text : decodeText(encodeText(text));
}

export function fitsShortString(text: string): boolean {
  return text.length * 3 <= MAX_SHORT || (text.length <= MAX_SHORT && encodeText(text).length <= MAX_SHORT);
}
