// The field `issues` of REFUSED and END (PROTOCOL.md §43.6).
import type { ValidationIssue } from '../errors.js';

/**
 * Maximum length of the field, in UTF-16 code units. With the longest error message, it fits the smallest `maxMessage`.
 * @internal
 * @limit Field issues in a command's refusal | {count} characters of JSON | Further issues are left out.
 */
export const MAX_ISSUES = 2048;

const isStep = (step: unknown): boolean => typeof step === 'string' || typeof step === 'number';

function isIssue(value: unknown): value is ValidationIssue {
  const { path, message } = (value ?? {}) as Partial<ValidationIssue>;
  return typeof message === 'string' && Array.isArray(path) && path.every(isStep);
}

/**
 * Returns the well-formed issues of a refusal that fit, or an empty string.
 * @internal
 */
export function encodeIssues({
  code,
  issues,
}: {
  readonly code?: string | undefined;
  readonly issues?: unknown;
}): string {
  if (!mayHaveIssues(code) || !Array.isArray(issues)) return '';
  let list = '';
  for (const { path, message } of issues.filter(isIssue)) {
    const item = JSON.stringify({ path, message });
    if (list.length + item.length + 2 <= MAX_ISSUES) list += `,${item}`;
  }
  return list && `[${list.slice(1)}]`;
}

/**
 * Returns undefined if the field is absent or malformed. The error's message then remains.
 * @internal
 */
export function decodeIssues(text: string | undefined): ValidationIssue[] | undefined {
  if (!text) return undefined;
  try {
    const issues: unknown = JSON.parse(text);
    return Array.isArray(issues) && issues.every(isIssue) ? issues : undefined;
  } catch {
    return undefined;
  }
}

/** @internal */
export const mayHaveIssues = (code: string | undefined): boolean => code === 'PARAMS_INVALID' || code === 'REFUSED';
