import type { Filter, FilterCompiler } from './filter.js';

/**
 * Combines a mandatory filter and a client's filter with AND. Either may be empty. The client's filter is first
 * compiled alone, so that it cannot bypass the mandatory one with unbalanced parentheses or comments.
 * @throws TrunklineError FILTER_INVALID
 */
export function joinFilters(compiler: FilterCompiler, required: string, text: string): string {
  if (text.trim() === '') return required;
  if (required === '') return text;
  compiler.compile(text);
  return `(${required}\n) && (${text}\n)`;
}

/**
 * Compiles the combination of a mandatory filter and a client's filter. Returns undefined if both are empty.
 * @throws TrunklineError FILTER_INVALID
 */
export function compileJoined(compiler: FilterCompiler, required: string, text: string): Filter | undefined {
  const whole = joinFilters(compiler, required, text);
  if (whole === '') return undefined;
  return required === '' ? compiler.compile(text) : compiler.compileAssembled(whole);
}
