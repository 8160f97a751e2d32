import { resolve } from 'node:path';
import { parseKeys } from '@trunkline/proto/internal/node';
import type { Path } from '../options/json.js';
import type { Files } from '../options/option.js';
import type { JsonDocument } from './document.js';
import type { RuleOptions } from './rules.js';

/** The files that a configuration refers to. Each is read once, so the contents that were validated are also used. */
export class ReferencedFiles implements Files {
  readonly #contents = new Map<string, string>();

  constructor(
    private readonly document: JsonDocument,
    private readonly options: RuleOptions,
  ) {}

  resolve(path: string): string {
    return resolve(this.options.baseDirectory, path);
  }

  text(path: string): string {
    const { readKeyFile } = this.options;
    if (readKeyFile === undefined) throw new Error('key files cannot be read without the readKeyFile option');
    const file = this.resolve(path);
    const text = this.#contents.get(file) ?? readKeyFile(file);
    this.#contents.set(file, text);
    return text;
  }

  curveKeys(path: string): readonly string[] {
    return parsed(parseKeys(this.text(path))).keys;
  }

  /**
   * Parses the file that the value at `at` names. Reports an error of reading or parsing, and returns undefined then and
   * for a value that is no path. The errors of `parse` must not quote the file.
   */
  check<T>(at: Path, path: unknown, parse: (text: string) => T): T | undefined {
    if (typeof path !== 'string' || path === '') return undefined;
    try {
      return parse(this.text(path));
    } catch (error) {
      this.document.report(at, `${this.resolve(path)}: ${(error as Error).message}`);
      return undefined;
    }
  }
}

/** Returns the result of parsing a CURVE key file, or throws its fault. */
export function parsed<T extends object>(result: T | { readonly line: number; readonly message: string }): T {
  if ('message' in result) throw new Error(`line ${result.line}: ${result.message}`);
  return result;
}
