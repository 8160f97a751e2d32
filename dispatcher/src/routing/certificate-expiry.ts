/** ACME clients renew with a third of the lifetime left, so half of that indicates a failed renewal. */
const WARNING_SHARE = 1 / 6;
const MAX_WARNING = 14 * 86_400_000;

/** A TLS certificate that the dispatcher uses. Times are in ms since the Unix epoch. */
export interface Certificate {
  /** The listener or client that uses it. */
  readonly usage: string;
  /** The JSON path of the option or section that names its file. */
  readonly path: string;
  readonly subject: string;
  readonly validFrom: number;
  readonly validTo: number;
  readonly validToText: string;
  /** False for the certificate of an authority, which a peer may not need. */
  readonly isLeaf: boolean;
}

/** Describes a certificate that has expired or soon will. Returns undefined for any other. */
export function expiryText(
  { usage, subject, validFrom, validTo, validToText }: Certificate,
  date: number,
): string | undefined {
  if (validTo - date >= Math.min(MAX_WARNING, (validTo - validFrom) * WARNING_SHARE)) return undefined;
  return `the certificate ${JSON.stringify(subject)} for ${usage} ${date > validTo ? 'expired' : 'expires'} at ${validToText}`;
}
