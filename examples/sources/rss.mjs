// Reads RSS 1.0, RSS 2.0 and Atom as a list of { id, title, link, date, summary }.
import { XMLParser } from 'fast-xml-parser';

// Values stay strings, so that an ID such as 007 is not changed.
const parser = new XMLParser({ ignoreAttributes: false, parseTagValue: false, htmlEntities: true });
const list = (value) => [value ?? []].flat();
const text = (node) => (typeof node === 'object' ? node['#text'] : node);

function entryOf(item) {
  const page = list(item.link).find((link) => (link['@_rel'] ?? 'alternate') === 'alternate');
  const link = page?.['@_href'] ?? text(page);
  const title = text(item.title);
  const date = item.updated ?? item.pubDate ?? item['dc:date'];
  const summary = text(item.summary ?? item.description ?? item.content);
  return { id: text(item.id ?? item.guid) || link || title || summary, title, link, date, summary };
}

export default () => ({
  decode(bytes, { contentType }) {
    const declared = /^<\?xml[^>]*encoding=["']([\w-]+)/.exec(new TextDecoder().decode(bytes.subarray(0, 200)));
    const encoding = /charset="?([\w-]+)/i.exec(contentType)?.[1] ?? declared?.[1] ?? 'utf-8';
    // Without `stream`, Node.js 20 decodes Windows-1252 as Latin-1.
    const xml = new TextDecoder(encoding).decode(bytes, { stream: true });
    // Without validation, a truncated document would look like a shorter list.
    const document = parser.parse(xml, true);
    const feed = document.feed ?? document.rss?.channel ?? document['rdf:RDF'];
    if (feed === undefined) throw new Error('the response is neither RSS nor Atom');
    return list(feed.entry ?? feed.item).map(entryOf);
  },
});
