// Reads CSV with a header as a list of objects. Values stay strings.
import { parse } from 'csv-parse/sync';
import { textOf } from './text.mjs';

function recordsOf(text, format) {
  try {
    return parse(text, format);
  } catch ({ code, lines }) {
    // The library's message quotes the data, and every subscriber would see it.
    throw new Error(`invalid CSV in line ${lines} of the table (${code})`);
  }
}

export default ({ options: { key, separator = ',', skip = '0', encoding, singleHeader } }) => ({
  decode(bytes, { contentType }) {
    const lines = textOf(bytes, contentType, encoding).split(/(?<=\n|\r(?!\n))/);
    // The lines above the header need not be valid CSV.
    const text = lines.slice(Number(skip)).join('');
    const format = {
      delimiter: separator,
      record_delimiter: ['\r\n', '\n', '\r'],
      relax_quotes: true,
      trim: true,
      skip_empty_lines: true,
      skip_records_with_empty_values: true,
    };
    const [header = []] = recordsOf(text, { ...format, to: 1 });
    // An error message is valid CSV without rows, and would otherwise empty the table.
    const advice = header.length > 1 ? 'the spelling and case of "key",' : '"separator"';
    if (!header.includes(key)) throw new Error(`the header has no column "${key}"; check ${advice} and "skip"`);
    const rows = recordsOf(text, format).slice(1);
    if (singleHeader !== 'true' && rows.some((row) => row[header.indexOf(key)] === key))
      throw new Error('the response has a second header; if that line is a row, set "options.singleHeader" to "true"');
    // A repeated name gets its position, as in "sky_cover#5".
    const seen = new Set();
    const names = header.map((name, at) => (seen.has(name) ? `${name}#${at + 1}` : seen.add(name) && name));
    return rows.map((row) => Object.fromEntries(names.map((name, at) => [name, row[at]])));
  },
});
