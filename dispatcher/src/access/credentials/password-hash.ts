import { createHash, randomBytes, scrypt, timingSafeEqual } from 'node:crypto';

/** One of the scrypt settings that OWASP recommends. One hash takes 16 MiB of memory. */
const COST = { ln: 14, r: 8, p: 5 };
const SALT_BYTES = 16;
const KEY_BYTES = 32;
/** Limits on the memory of one hash and on its total work, in bytes. */
const MAX_MEMORY = 128 * 1024 * 1024;
const MAX_WORK = 512 * 1024 * 1024;
const SCRYPT = /^\$scrypt\$ln=([1-9]\d?),r=([1-9]\d?),p=([1-9]\d?)\$([A-Za-z\d+/]{11,86})\$([A-Za-z\d+/]{22,86})$/;
const RABBITMQ_SALT_BYTES = 4;
/** RabbitMQ's hash algorithms, by the length of their digest in bytes. */
const RABBITMQ_ALGORITHMS: Readonly<Record<number, string>> = { 16: 'md5', 32: 'sha256', 64: 'sha512' };

export interface PasswordHash {
  /** True if a comparison takes enough CPU time to need a limit. */
  readonly slow: boolean;
  matches(password: string): Promise<boolean>;
}

/** Returns a salted scrypt hash of a password, in the PHC string format. */
export async function hashPassword(password: string): Promise<string> {
  const salt = randomBytes(SALT_BYTES);
  const key = await derive(password, salt, KEY_BYTES, COST);
  const encoded = [salt, key].map((bytes) => bytes.toString('base64').replace(/=+$/, ''));
  return `$scrypt$ln=${COST.ln},r=${COST.r},p=${COST.p}$${encoded.join('$')}`;
}

/** Parses a hash from `hashPassword` or a `password_hash` of RabbitMQ. Returns undefined if the text is neither. */
export function parsePasswordHash(text: string): PasswordHash | undefined {
  return text.startsWith('$') ? parseScrypt(text) : parseRabbitMq(text);
}

function parseScrypt(text: string): PasswordHash | undefined {
  const [, ...parts] = SCRYPT.exec(text) ?? [];
  if (parts.length === 0) return undefined;
  const [ln, r, p] = parts.map(Number) as [number, number, number];
  const memory = 128 * r * 2 ** ln;
  if (memory > MAX_MEMORY || memory * p > MAX_WORK || ln >= 16 * r) return undefined;
  const [salt, key] = parts.slice(3).map((part) => Buffer.from(part, 'base64')) as [Buffer, Buffer];
  return {
    slow: true,
    matches: async (password) => timingSafeEqual(await derive(password, salt, key.length, { ln, r, p }), key),
  };
}

/** RabbitMQ stores base64(salt + digest(salt + password)). */
function parseRabbitMq(text: string): PasswordHash | undefined {
  const bytes = Buffer.from(text, 'base64');
  const [salt, digest] = [bytes.subarray(0, RABBITMQ_SALT_BYTES), bytes.subarray(RABBITMQ_SALT_BYTES)];
  const algorithm = RABBITMQ_ALGORITHMS[digest.length];
  if (algorithm === undefined || bytes.toString('base64') !== text) return undefined;
  return {
    slow: false,
    matches: async (password) => timingSafeEqual(createHash(algorithm).update(salt).update(password).digest(), digest),
  };
}

function derive(password: string, salt: Buffer, bytes: number, { ln, r, p }: typeof COST): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const options = { N: 2 ** ln, r, p, maxmem: 2 * MAX_MEMORY };
    scrypt(password, salt, bytes, options, (error, key) => (error === null ? resolve(key) : reject(error)));
  });
}
