// Reads XML strictly. Values stay strings, attributes become "@name", and the prefixes of elements are dropped.
import { parseXml } from '@rgrove/parse-xml';

function convert({ attributes = {}, children }, path, lists) {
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
  const text = children.reduce((all, child) => (child.type === 'text' ? all + child.text : all), '').trim();
  return members.size === 0 ? text : Object.fromEntries(text === '' ? members : members.set('#text', text));
}

export default ({ options }) => ({
  decode(bytes, { contentType }) {
    const declared = /^<\?xml[^>]*encoding=["']([\w-]+)/.exec(new TextDecoder().decode(bytes.subarray(0, 200)));
    const marked = { fffe: 'utf-16le', feff: 'utf-16be', efbb: 'utf-8' }[Buffer.from(bytes).toString('hex', 0, 2)];
    const encoding = marked ?? /charset="?([\w-]+)/i.exec(contentType)?.[1] ?? declared?.[1] ?? 'utf-8';
    const decoder = new TextDecoder(encoding, { fatal: true });
    // Without `stream`, Node.js 20 decodes Windows-1252 as Latin-1.
    const document = parseXml(decoder.decode(bytes, { stream: true }) + decoder.decode());
    return convert(document, '', options.lists?.match(/\S+/g) ?? []);
  },
});
