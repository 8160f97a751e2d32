// Reads XML strictly. Values stay strings, attributes become "@name", and the prefixes of elements are dropped.
import { parseXml } from '@rgrove/parse-xml';

function documentOf(text) {
  try {
    return parseXml(text.trimStart());
  } catch ({ line, column }) {
    // The library's message quotes the data, and every subscriber would see it.
    throw new Error(`invalid XML in line ${line}, column ${column}`);
  }
}

function convert(element, path, lists) {
  const { attributes = {}, children } = element;
  const named = Object.entries(attributes).filter(([name]) => !/^xmlns(:|$)/.test(name));
  const members = new Map(named.map(([name, value]) => [`@${name}`, value]));
  // A declared list is an array with any number of elements, provided that its parent exists.
  for (const list of lists) if (list.replace(/\/[^/]*$/, '') === path) members.set(list.split('/').pop(), []);
  for (const child of children.filter(({ type }) => type === 'element')) {
    const name = child.name.split(':').pop();
    const value = convert(child, `${path}/${name}`, lists);
    if (Array.isArray(members.get(name))) members.get(name).push(value);
    else if (members.has(name)) throw new Error(`${path}/${name} repeats; add it to "options.lists"`);
    else members.set(name, value);
  }
  // Text around elements includes theirs, as in "Do <b>not</b> drink".
  const text = children.some((child) => child.type === 'text' && child.text.trim()) ? element.text.trim() : '';
  return members.size === 0 ? text : Object.fromEntries(text === '' ? members : members.set('#text', text));
}

export default ({ options }) => ({
  decode(bytes, { contentType }) {
    // A declaration that is readable as UTF-8 is not in UTF-16, whatever it says.
    const declared = /^\s*<\?xml[^>]*encoding=["'](?!utf-16)([\w-]+)/i.exec(
      new TextDecoder().decode(bytes.subarray(0, 200)),
    );
    const marked = { fffe: 'utf-16le', feff: 'utf-16be', efbb: 'utf-8' }[Buffer.from(bytes).toString('hex', 0, 2)];
    const encoding = marked ?? /charset="?([\w-]+)/i.exec(contentType)?.[1] ?? declared?.[1] ?? 'utf-8';
    const decoder = new TextDecoder(encoding, { fatal: true });
    // Without `stream`, Node.js 20 decodes Windows-1252 as Latin-1.
    const document = documentOf(decoder.decode(bytes, { stream: true }) + decoder.decode());
    return convert(document, '', options.lists?.match(/\S+/g) ?? []);
  },
});
