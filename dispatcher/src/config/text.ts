/**
 * The decoded contents of a file, without a byte order mark. If `problem` is set, use `text` only to locate the
 * problem.
 */
export interface DecodedText {
  readonly text: string;
  readonly problem?: {
    readonly message: string /** Offset in `text`, in UTF-16 code units. */;
    readonly offset: number;
  };
}

/** Decodes UTF-8 with or without a byte order mark. For other encodings, returns a problem that names the encoding. */
export function decodeText(bytes: Uint8Array): DecodedText {
  const [first, second, third, fourth] = bytes;
  const refuse = (what: string): DecodedText => ({
    text: '',
    problem: { message: `the file is ${what}; save it as UTF-8`, offset: 0 },
  });
  if (first === 0xff && second === 0xfe) {
    return refuse(
      third === 0 && fourth === 0 ? 'UTF-32 (it starts with FF FE 00 00)' : 'UTF-16 (it starts with FF FE)',
    );
  }
  if (first === 0xfe && second === 0xff) return refuse('UTF-16 (it starts with FE FF)');
  if (bytes.includes(0))
    return refuse('not UTF-8 (it contains NUL bytes, so it may be UTF-16 without a byte order mark)');
  const text = new TextDecoder('utf-8').decode(bytes);
  const wrong = firstDifference(bytes, new TextEncoder().encode(text));
  if (wrong === undefined) return { text };
  const offset = new TextDecoder('utf-8').decode(bytes.subarray(0, wrong)).length;
  const value = (bytes[wrong] ?? 0).toString(16).toUpperCase().padStart(2, '0');
  return {
    text,
    problem: { message: `the file is not valid UTF-8: byte ${wrong} is ${value}; save it as UTF-8`, offset },
  };
}

/**
 * Finds the first invalid UTF-8 byte. The decoder replaces invalid bytes, so the re-encoded text differs from the input
 * at that position.
 */
function firstDifference(bytes: Uint8Array, encoded: Uint8Array): number | undefined {
  const skipped = bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf ? 3 : 0;
  for (let index = skipped; index < bytes.length; index++) {
    if (bytes[index] !== encoded[index - skipped]) return index;
  }
  return undefined;
}

/** Maps text offsets to line and column numbers, both starting at 1. Lines end with LF, CRLF or CR. */
export class LineMap {
  readonly #starts: number[] = [0];

  constructor(text: string) {
    for (const end of text.matchAll(/\r\n|\n|\r/g)) this.#starts.push(end.index + end[0].length);
  }

  at(offset: number): { line: number; column: number } {
    let low = 0;
    let high = this.#starts.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#starts[middle] ?? 0) <= offset) low = middle + 1;
      else high = middle;
    }
    return { line: low, column: offset - (this.#starts[low - 1] ?? 0) + 1 };
  }
}
