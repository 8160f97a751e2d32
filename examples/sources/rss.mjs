// Reads RSS 1.0, RSS 2.0 and Atom as a list of { id, title, link, date, summary }.
import { XMLValidator } from 'fast-xml-parser';
import { parseFeed } from 'feedsmith';
import { textOf } from './text.mjs';

const ofAtom = ({ id, title, links, updated, summary, content }) => ({
  id,
  title: title?.value,
  link: links?.find(({ rel = 'alternate' }) => rel === 'alternate')?.href,
  date: updated,
  summary: (summary ?? content)?.value,
});

const ofRss = ({ guid, title, link, pubDate, dc, description }) => ({
  id: guid?.value,
  title,
  link,
  date: pubDate ?? dc?.dates?.[0],
  summary: description,
});

export default ({ options }) => ({
  decode(bytes, { contentType }) {
    const xml = textOf(bytes, contentType, options.encoding).trimStart();
    // The feed parser takes a document that is cut between two elements for a shorter list.
    const { err } = XMLValidator.validate(xml);
    if (err !== undefined) throw new Error(`invalid XML in line ${err.line}`);
    const { entries = [], items = [] } = parseFeed(xml).feed;
    const rows = [...entries.map(ofAtom), ...items.map(ofRss)];
    return rows.map((row) => ({ ...row, id: row.id || row.link || row.title || row.summary }));
  },
});
