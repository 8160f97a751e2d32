// Decodes the text of a response, for csv.mjs, rss.mjs and xml.mjs.
import { MIMEType } from 'node:util';
import { TextDecoder } from '@exodus/bytes/encoding.js';
import { getEncoding } from 'encoding-sniffer/sniffer';

/** A byte order mark counts first, then the option, the Content-Type and an XML declaration. */
export function textOf(bytes, contentType, userEncoding) {
  // Only the parameters matter, and servers also send types such as "csv".
  const { params } = new MIMEType(contentType.replace(/^[^;]*/, 'text/plain'));
  const declared = { userEncoding, transportLayerEncodingLabel: params.get('charset') };
  const encoding = getEncoding(bytes.subarray(0, 100), { ...declared, defaultEncoding: 'utf-8' });
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw new Error(`the response is not ${encoding}; set "options.encoding", for example to "windows-1252"`);
  }
}
