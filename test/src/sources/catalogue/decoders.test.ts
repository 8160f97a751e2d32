import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { requires } from '../../support/requirements.js';
import { createProject } from './vendor.js';

const packages = requires('catalogue-packages');
const WINDOWS = 'text/plain; charset=windows-1252';

/** Returns a function that decodes the bytes whose codes a text has. */
async function decoderOf(t: TestContext, name: string, options = {}) {
  const module = await import(pathToFileURL(join(createProject(t), `${name}.mjs`)).href);
  return (text: string, contentType = '') =>
    module.default({ options }).decode(Buffer.from(text, 'latin1'), { contentType });
}

test('the XML module keeps lists and values as they are, and rejects what it cannot read', packages, async (t) => {
  const decode = await decoderOf(t, 'xml', { lists: '/a/b' });
  assert.deepEqual(decode('<a/>'), { a: { b: [] } });
  assert.deepEqual(decode('<error/>'), { error: '' });
  assert.deepEqual(decode('<a><x:b id="007">&#233;\x80</x:b></a>', WINDOWS), {
    a: { b: [{ '@id': '007', '#text': 'é€' }] },
  });
  for (const text of ['<a><b/>', '<a><c/><c/></a>', '<!DOCTYPE a [<!ENTITY e "x">]><a>&e;</a>', '<a>\x80</a>'])
    assert.throws(() => decode(text), text);
});

test('the CSV module keeps every column, and rejects what is not its table', packages, async (t) => {
  const decode = await decoderOf(t, 'csv', { key: 'id' });
  assert.deepEqual(decode('\xef\xbb\xbfid,a,a\r\n007,1,2\n'), [{ id: '007', a: '1', 'a#3': '2' }]);
  assert.deepEqual([decode('id\n\x80', WINDOWS), decode('id\n')], [[{ id: '€' }], []]);
  for (const text of ['\n', 'Service unavailable', 'id;a\n1;2', 'id,a\n1,2\nid,b\n3,4', 'id,a\n1', 'id\n\x80'])
    assert.throws(() => decode(text), text);
  assert.throws(() => decode('ID,a\n1,2'), /check the spelling and case of "key", and "skip"$/);
  assert.throws(() => decode('id;a\n1;2'), /check "separator" and "skip"$/);
});

test('the RSS module decodes Windows-1252', packages, async (t) => {
  const decode = await decoderOf(t, 'rss');
  assert.equal(decode('<feed><entry><title>\x80</title></entry></feed>', WINDOWS)[0].title, '€');
});

test('the RSS module reads RSS 1.0 and control characters, and rejects a feed that is cut', packages, async (t) => {
  const decode = await decoderOf(t, 'rss');
  const spaces = 'xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns="http://purl.org/rss/1.0/"';
  assert.equal(decode(`<rdf:RDF ${spaces}><channel/><item><link>/1</link></item></rdf:RDF>`)[0].id, '/1');
  const start = '<rss><channel><item><title>a&nbsp;b\x19c</title></item>';
  assert.equal(decode(`${start}</channel></rss>`)[0].id, 'a\xa0b\x19c');
  assert.throws(() => decode(start), /^Error: invalid XML in line 1$/);
});

test('text is read in the encoding of its mark, the option, its type or its declaration', packages, async (t) => {
  const [csv, rss] = [await decoderOf(t, 'csv', { key: 'id', encoding: 'windows-1252' }), await decoderOf(t, 'rss')];
  const marked = (encoding: BufferEncoding) => Buffer.from('\ufeffid\r\n€\r\n', encoding).toString('latin1');
  for (const text of [marked('utf8'), marked('utf16le'), 'id\r\n\x80\r\n'])
    for (const type of ['csv', 'text/csv; charset=utf-8']) assert.deepEqual(csv(text, type), [{ id: '€' }]);
  const feed = '<?xml version="1.0" encoding="ISO-8859-15"?><feed><entry><id>\xa4</id></entry></feed>';
  assert.deepEqual([rss(feed)[0].id, rss(feed, WINDOWS)[0].id], ['€', '¤']);
});

test('the XML module reads mixed text and careless declarations, and quotes no data in errors', packages, async (t) => {
  const decode = await decoderOf(t, 'xml');
  assert.equal(decode('<a>Do <b>not</b> drink</a>').a['#text'], 'Do not drink');
  for (const start of ['\n<?xml version="1.0"?>', '<?xml version="1.0" encoding="UTF-16"?>'])
    assert.deepEqual(decode(`${start}<a>1</a>`), { a: '1' });
  assert.throws(() => decode('<a>private'), /^Error: invalid XML in line 1, column \d+$/);
});

test('the CSV module reads stray quotes and a preamble, and quotes no data in errors', packages, async (t) => {
  const decode = await decoderOf(t, 'csv', { key: 'id', skip: '1', singleHeader: 'true' });
  assert.deepEqual(decode('Report "Q1,2,3\r\nid,a\r\nid,24" monitor'), [{ id: 'id', a: '24" monitor' }]);
  assert.throws(() => decode('\nid\n"private'), /^Error: invalid CSV in line 3 \(\w+\)$/);
  assert.throws(() => decode('\nid\n\xe9'), /options.encoding/);
});

test('the XML module reads UTF-16 without a byte order mark, and names an entity as the cause', packages, async (t) => {
  const decode = await decoderOf(t, 'xml');
  const bytes = Buffer.from('<?xml version="1.0" encoding="UTF-16"?><a>€</a>', 'utf16le');
  for (const each of [bytes, Buffer.from(bytes).swap16()])
    assert.deepEqual(decode(each.toString('latin1')), { a: '€' });
  assert.throws(() => decode('<!DOCTYPE a [<!ENTITY e "x">]><a>&e;</a>'), /cannot expand the entity in line 1/);
});
