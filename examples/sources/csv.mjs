// Reads CSV with a header as a list of objects. Values stay strings.
import { parse } from 'csv-parse/sync';

export default ({ options: { key, separator = ',', skip = '0', encoding: configured } }) => ({
  decode(bytes, { contentType }) {
    const marked = { fffe: 'utf-16le', feff: 'utf-16be', efbb: 'utf-8' }[Buffer.from(bytes).toString('hex', 0, 2)];
    const encoding = marked ?? configured ?? /charset="?([\w-]+)/i.exec(contentType)?.[1] ?? 'utf-8';
    const decoder = new TextDecoder(encoding, { fatal: true });
    // Without `stream`, Node.js 20 decodes Windows-1252 as Latin-1.
    const text = decoder.decode(bytes, { stream: true }) + decoder.decode();
    const format = {
      delimiter: separator,
      record_delimiter: ['\r\n', '\n', '\r'],
      from_line: Number(skip) + 1,
      trim: true,
      skip_empty_lines: true,
      skip_records_with_empty_values: true,
    };
    const [header = []] = parse(text, { ...format, to: 1, relax_quotes: true });
    // An error message is valid CSV without rows, and would otherwise empty the table.
    if (!header.includes(key)) throw new Error(`the header has no column "${key}"; check "separator" and "skip"`);
    const rows = parse(text, format).slice(1);
    if (rows.some((row) => row[header.indexOf(key)] === key)) throw new Error('the response has a second header');
    // A repeated name gets its position, as in "sky_cover#5".
    const seen = new Set();
    const names = header.map((name, at) => (seen.has(name) ? `${name}#${at + 1}` : seen.add(name) && name));
    return rows.map((row) => Object.fromEntries(names.map((name, at) => [name, row[at]])));
  },
});
