// The content codings of a response.
import type { Readable, Transform } from 'node:stream';
import { createBrotliDecompress, createInflateRaw, createUnzip } from 'node:zlib';
import { codeOf, SourceError } from '../source.js';

/** @param onTruncated Called after the last chunk if the data ends before its format does. Some servers omit a trailer. */
export function decompressed(
  body: Readable,
  encoding: string | null,
  onTruncated: () => void,
): AsyncIterable<Uint8Array> {
  const coding = /^(?:(?:x-)?(gzip|deflate)|(br))$/.exec(encoding?.toLowerCase() ?? '');
  return coding === null ? body : decompress(body, coding[1] ?? coding[2]!, onTruncated);
}

/** Browsers and curl also accept `deflate` without the header of RFC 1950, which names the method 8. */
function decoderOf(coding: string, [first = 0]: Uint8Array): Transform {
  if (coding === 'br') return createBrotliDecompress();
  const hasHeader = (first & 0x0f) === 8 || first === 0x1f;
  return coding === 'deflate' && !hasHeader ? createInflateRaw() : createUnzip();
}

async function* decompress(body: Readable, coding: string, onTruncated: () => void): AsyncGenerator<Uint8Array> {
  const input: AsyncIterator<Uint8Array> = body[Symbol.asyncIterator]();
  const first = await input.next();
  if (first.done) return;
  const decoder = decoderOf(coding, first.value);
  let isWritten = false;
  let interruption: unknown;
  // The error for a truncated stream discards the output that has not been read, so the end waits for that.
  const endIfRead = () => isWritten && decoder.readableLength === 0 && !decoder.writableEnded && decoder.end();
  const write = async () => {
    for (let next: IteratorResult<Uint8Array> = first; !next.done; next = await input.next())
      await new Promise((resolve) => decoder.write(next.value, resolve));
    isWritten = true;
    endIfRead();
  };
  write().catch((error) => {
    interruption = error;
    decoder.destroy(error);
  });
  try {
    for await (const chunk of decoder) {
      yield chunk;
      endIfRead();
    }
  } catch (error) {
    if (error === interruption) throw error;
    if (codeOf(error) !== 'Z_BUF_ERROR') throw new SourceError(`the body is not in the content encoding ${coding}`);
    onTruncated();
  } finally {
    body.destroy();
  }
}
