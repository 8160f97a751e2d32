import type { FilterCompiler } from './filter.js';

/**
 * Combines two filter texts, either of which may be empty, with AND. The untrusted `text` is first compiled alone, so
 * that it cannot use parentheses or comments to bypass `required`.
 * @throws TrunklineError FILTER_INVALID
 * @internal
 */
export function joinFilters(compiler: FilterCompiler, required: string, text: string): string {
  if (text.trim() === '') return required;
  if (required === '') return text;
  compiler.release(compiler.acquire(text));
  return `(${required}\n) && (${text}\n)`;
}
