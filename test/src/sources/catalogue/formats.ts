// Mocks for the entries whose modules import a package.
import assert from 'node:assert/strict';
import { createHash, createHmac } from 'node:crypto';
import { type Call, holds, type Vendor } from './vendor.js';

const RSS = `<?xml version="1.0" encoding="ISO-8859-1"?><rss version="2.0"><channel><title>World</title>
<item><guid isPermaLink="false">007</guid><title>Caf\u00e9 &amp; bar&#8217;s</title><pubDate>Sat, 01 Jan 2000</pubDate></item>
<item><link>https://news.example/2</link><description><![CDATA[<p>Two</p>]]></description></item></channel></rss>`;
const ATOM = `<feed xmlns="http://www.w3.org/2005/Atom"><entry><id>tag:1</id><title type="text">1.0</title>
<link rel="edit" href="/edit"/><link href="/one"/><updated>2000-01-01T00:00:00Z</updated></entry></feed>`;

/** Encodes a length-delimited field of under 128 bytes. */
function field(number: number, ...parts: (string | number[])[]): number[] {
  const bytes = parts.flatMap((part) => [...Buffer.from(part)]);
  return [number * 8 + 2, bytes.length, ...bytes];
}

/** Computes the Signature Version 4 of a request as it has arrived. */
function signatureOf({ method, path, headers, body }: Call, scope: string, names: string): string {
  const hash = (text: string) => createHash('sha256').update(text).digest('hex');
  const sign = (key: Buffer, text: string) => createHmac('sha256', key).update(text).digest();
  const lines = names.split(';').map((name) => `${name}:${headers[name]}\n`);
  const canonical = [method, path, '', lines.join(''), names, hash(body)].join('\n');
  const signed = ['AWS4-HMAC-SHA256', headers['x-amz-date'], scope, hash(canonical)].join('\n');
  return [...scope.split('/'), signed].reduce(sign, Buffer.from('AWS4aws-secret-access-key')).toString('hex');
}

export const formats: Record<string, () => Vendor> = {
  rss: () => ({
    http: ({ path, response }) => void response.end(path === '/feeds/world.rss' ? Buffer.from(RSS, 'latin1') : ATOM),
    check: (watch) =>
      Promise.all([
        holds(watch('news-entries', { feed: 'world.rss' }), {
          '007': { id: '007', title: 'Caf\u00e9 & bar\u2019s', date: 'Sat, 01 Jan 2000' },
          'https://news.example/2': {
            id: 'https://news.example/2',
            link: 'https://news.example/2',
            summary: '<p>Two</p>',
          },
        }),
        holds(watch('news-entries', { feed: 'releases.atom' }), {
          'tag:1': { id: 'tag:1', title: '1.0', link: '/one', date: '2000-01-01T00:00:00Z' },
        }),
      ]),
  }),

  xml: () => ({
    http: ({ response }) =>
      void response.end(
        '<g:Envelope xmlns:g="g"><Cube><Cube time="2000-01-01"><Cube currency="USD" rate="1.10"/></Cube></Cube></g:Envelope>',
      ),
    check: (watch) => holds(watch('ecb-rates'), { USD: '1.10' }),
  }),

  csv: () => ({
    http: ({ response }) => void response.end('id,place\n007,"Hilo, Hawaii"\n'),
    check: (watch) => holds(watch('usgs-earthquakes'), { '007': { id: '007', place: 'Hilo, Hawaii' } }),
  }),

  'gtfs-realtime': () => ({
    http({ response }) {
      // A trip with a route, the status STOPPED_AT and a timestamp. The second entity is an alert.
      const vehicle = field(4, field(1, field(5, 'R1')), [4 * 8, 1, 5 * 8, 99]);
      const entities = [field(2, field(1, 'bus'), vehicle), field(2, field(1, 'alert'), field(5))];
      response.end(Buffer.from([field(1, field(1, '2.0')), ...entities].flat()));
    },
    check: (watch) =>
      holds(watch('transit-vehicles'), {
        bus: { trip: { routeId: 'R1' }, currentStatus: 'STOPPED_AT', timestamp: 99 },
      }),
  }),

  cloudwatch: () => ({
    http(call) {
      const { headers, body } = call;
      const [, scope, names, signature] =
        /^AWS4-HMAC-SHA256 Credential=aws-access-key-id\/(\d+\/us-east-1\/monitoring\/aws4_request), SignedHeaders=(\S+), Signature=(\w+)$/.exec(
          headers.authorization!,
        )!;
      assert.deepEqual(
        [signature, headers['x-amz-security-token'], headers['content-type']],
        [signatureOf(call, scope!, names!), 'aws-session-token', 'application/x-amz-json-1.0'],
      );
      if (body === '{"StateValue":"ALARM","MaxRecords":100}')
        return { MetricAlarms: [{ AlarmArn: 'a' }], NextToken: 'next' };
      assert.equal(JSON.parse(body).NextToken, 'next');
      return { MetricAlarms: [{ AlarmArn: 'b' }] };
    },
    check: (watch) => holds(watch('cloudwatch-alarms'), { a: { AlarmArn: 'a' }, b: { AlarmArn: 'b' } }),
  }),
};
