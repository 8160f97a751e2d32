/** Formats a Markdown table. The cells are Markdown. */
export const table = (headings, rows) =>
  [headings, headings.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`)
    .join('\n');

/** Escapes plain text. */
export const plain = (text) => text.replaceAll(/[\\`*_<>[\]]/g, '\\$&');

export const page = (...blocks) => `${blocks.join('\n\n')}\n`;
