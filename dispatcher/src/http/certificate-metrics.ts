import { X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import type { Configuration } from '../table/configuration.js';
import { label, type MetricSample, type MetricsText } from './metrics-text.js';

/** Maximum number of certificates that are reported from one file. A CA bundle can hold hundreds. */
const MAX_PER_FILE = 16;

/** Adds the expiry time of every certificate that the dispatcher uses, including intermediate certificates. */
export async function addCertificates(
  text: MetricsText,
  { http, amqp, listen, cluster }: Configuration,
): Promise<void> {
  // The NATS client reads its certificate for each connection, so the configuration has only the path.
  const natsFile = cluster?.tls?.certificateFile;
  const files: (readonly [usage: string, pem: string | undefined])[] = [
    ['http', http?.tls?.certificate],
    ['amqps', amqp?.tls?.certificate],
    ['amqps-client-ca', amqp?.tls?.clientCertificates],
    ...listen.map(({ address, tls }) => [address, tls?.certificate] as const),
    ['nats', natsFile && (await readFile(natsFile, 'utf8').catch(() => undefined))],
  ];
  text.add(
    'trunkline_certificate_expiry_timestamp_seconds',
    'gauge',
    'Time at which a TLS certificate expires, in seconds since the Unix epoch.',
    files.flatMap(([usage, pem = '']) =>
      [...expiriesOf(pem)].map(
        ([subject, time]): MetricSample => [`${label('usage', usage)},${label('subject', subject)}`, time],
      ),
    ),
  );
}

/** Returns expiry times by subject. A subject that occurs twice has been renewed, so its later time counts. */
function expiriesOf(pem: string): Map<string, number> {
  const expiries = new Map<string, number>();
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  for (const block of blocks.slice(0, MAX_PER_FILE)) {
    try {
      const { subject, subjectAltName = '', validTo } = new X509Certificate(block);
      // A certificate may have an empty subject and only alternative names.
      const name = subject ? subject.replaceAll('\n', ', ') : subjectAltName.split(', ')[0]!;
      expiries.set(name, Math.max(Date.parse(validTo) / 1000, expiries.get(name) ?? 0));
    } catch {
      // OpenSSL tolerates a damaged entry in a CA bundle, so a scrape must tolerate it too.
    }
  }
  return expiries;
}
