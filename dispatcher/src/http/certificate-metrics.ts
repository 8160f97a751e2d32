import { readCertificates } from '../config/certificates.js';
import type { Certificate } from '../routing/certificate-expiry.js';
import type { Configuration } from '../routing/configuration.js';
import { label, type MetricSample, type MetricsText } from './metrics-text.js';

export async function addCertificates(text: MetricsText, configuration: Configuration): Promise<void> {
  const certificates = await readCertificates(configuration);
  const samples = (milliseconds: (certificate: Certificate) => number) =>
    certificates.map(
      (each): MetricSample => [
        `${label('usage', each.usage)},${label('subject', each.subject)}`,
        milliseconds(each) / 1000,
      ],
    );
  text.add(
    'trunkline_certificate_expiry_timestamp_seconds',
    'gauge',
    'Time at which a TLS certificate expires, in seconds since the Unix epoch.',
    samples(({ validTo }) => validTo),
  );
  text.add(
    'trunkline_tls_certificate_lifetime_seconds',
    'gauge',
    'Length of the validity period of a TLS certificate.',
    samples(({ validFrom, validTo }) => validTo - validFrom),
  );
}
