// Reads CSV with a header as a list of objects. Values stay strings.
import { CsvError, parse } from 'csv-parse/sync';
import { textOf } from './text.mjs';

const FORMAT = { record_delimiter: ['\r\n', '\n', '\r'], relax_quotes: true, trim: true };
const WITHOUT_BLANKS = { skip_empty_lines: true, skip_records_with_empty_values: true };

function rowsOf(text, format) {
  try {
    return parse(text, { ...FORMAT, ...WITHOUT_BLANKS, ...format });
  } catch (error) {
    // The library's message quotes the data, and every subscriber would see it.
    throw error instanceof CsvError ? new Error(`invalid CSV in line ${error.lines} (${error.code})`) : error;
  }
}

export default ({ options: { key, separator = ',', skip = '0', encoding, singleHeader } }) => ({
  decode(bytes, { contentType }) {
    let names;
    const columns = (header) => {
      // An error message is valid CSV without rows, and would otherwise empty the table.
      const advice = header.length > 1 ? 'the spelling and case of "key",' : '"separator"';
      if (!header.includes(key)) throw new Error(`the header has no column "${key}"; check ${advice} and "skip"`);
      // A repeated name gets its position, as in "sky_cover#5".
      names = header.map((name, at) => (header.indexOf(name) < at ? `${name}#${at + 1}` : name));
      return names;
    };
    const format = { delimiter: separator, from_line: Number(skip) + 1, columns };
    const rows = rowsOf(textOf(bytes, contentType, encoding), format);
    if (names === undefined) throw new Error('the response has no header; check "skip"');
    if (singleHeader !== 'true' && rows.some((row) => row[key] === key))
      throw new Error('the response has a second header; if that line is a row, set "options.singleHeader" to "true"');
    return rows;
  },
});
