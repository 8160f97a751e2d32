import { secretPaths } from '../sources/schema.js';
import { JsonDocument } from './document.js';

const HIDDEN = '(hidden)';

/** Matches the paths of values that are secrets, or that are passed on unread and may therefore contain secrets. */
const SECRET_PATHS = [
  /^tokens\./,
  /^access\.jwt\.secret(\.|$)/,
  /(^|\.)(token|sha256|passwordHash)$/,
  /^modules\..*\.options(\.|$)/,
  secretPaths('value'),
];
const SOURCE_URLS = secretPaths('urlPath');
/** Matches a value that only names its secret, such as `Bearer ${TOKEN}`, or that only names a param. */
const REFERENCE = /^((Bearer|Basic|token) )?(\$\{(\w+|file:[^}]*)\}|\{\$?\w+\})$/;

const cache = new WeakMap<Uint8Array, unknown>();

/**
 * Returns the configuration as it was written, with units and placeholders, but without secrets. Comments are dropped,
 * because they can contain old secrets.
 */
export function writtenConfiguration(file: Uint8Array): unknown {
  if (!cache.has(file)) cache.set(file, redacted(new JsonDocument(file).value, ''));
  return cache.get(file);
}

function redacted(value: unknown, path: string): unknown {
  if (typeof value === 'string') return redactedText(value, path);
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value).map(([key, item]) => [
    key,
    redacted(item, path === '' ? key : `${path}.${key}`),
  ]);
  return Array.isArray(value) ? entries.map(([, item]) => item) : Object.fromEntries(entries);
}

function redactedText(text: string, path: string): string {
  if (REFERENCE.test(text)) return text;
  if (SECRET_PATHS.some((pattern) => pattern.test(path))) return HIDDEN;
  const hide = (_: string, before: string, secret: string) => before + (REFERENCE.test(secret) ? secret : HIDDEN);
  const url = text.replace(/^(\w+:\/\/)(.*)(?=@)/s, hide);
  if (path === 'access.jwt.jwksUrl') return url.replace(/(\?)(.+)/s, hide);
  if (SOURCE_URLS.test(path)) return url.replace(/^(\w+:\/\/[^/?]*[/?])(.+)/s, hide);
  return /^(\w+:\/)?\//.test(url) ? url.replace(/([?&][^=&]*=)([^&]+)/g, hide) : url;
}
