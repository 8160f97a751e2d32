import { X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { type Certificate, expiryText } from '../routing/certificate-expiry.js';
import type { Configuration } from '../routing/configuration.js';
import type { ConfigurationProblem } from './problems.js';

/** Maximum number of certificates that are reported from one file. A CA bundle can hold hundreds. */
const MAX_PER_FILE = 16;

/** Returns every certificate that the dispatcher uses, including intermediate certificates. */
export async function readCertificates({ http, amqp, listen, cluster }: Configuration): Promise<Certificate[]> {
  // The NATS client reads its certificate for each connection, so the configuration has only the path.
  const natsFile = cluster?.tls?.certificateFile;
  const authorities = parse('amqps-client-ca', '$.amqp.tls', amqp?.tls?.clientCertificates);
  return [
    ...parse('http', '$.http.tls', http?.tls?.certificate),
    ...parse('amqps', '$.amqp.tls', amqp?.tls?.certificate),
    ...authorities.map((each) => ({ ...each, isLeaf: false })),
    ...listen.flatMap(({ address, tls }) => parse(address, '$.listen', tls?.certificate)),
    ...parse('nats', '$.cluster.tls', natsFile && (await readFile(natsFile, 'utf8').catch(() => undefined))),
  ];
}

/** Warns of the certificates that have expired or soon will. */
export async function checkCertificates(configuration: Configuration): Promise<ConfigurationProblem[]> {
  return (await readCertificates(configuration)).flatMap((certificate) => {
    const message = expiryText(certificate, Date.now());
    return message === undefined ? [] : { path: certificate.path, message };
  });
}

/** A subject that occurs twice has been renewed, so its later expiry counts. */
function parse(usage: string, path: string, pem = ''): Certificate[] {
  const found = new Map<string, Certificate>();
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  for (const block of blocks.slice(0, MAX_PER_FILE)) {
    try {
      const { subject: name, subjectAltName = '', validFrom: from, validTo: to } = new X509Certificate(block);
      // A certificate may have an empty subject and only alternative names.
      const subject = name ? name.replaceAll('\n', ', ') : subjectAltName.split(', ')[0]!;
      const [validFrom, validTo] = [Date.parse(from), Date.parse(to)];
      const validToText = new Date(validTo).toISOString().replace('.000', '');
      if (validTo > (found.get(subject)?.validTo ?? -Infinity))
        found.set(subject, { usage, path, subject, validFrom, validTo, validToText, isLeaf: block === blocks[0] });
    } catch {
      // OpenSSL tolerates a damaged entry in a CA bundle.
    }
  }
  return [...found.values()];
}
