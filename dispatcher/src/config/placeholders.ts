import { resolve } from 'node:path';
import { shown } from '@trunkline/proto/internal';
import { curveKeyBytes } from '@trunkline/proto/internal/node';
import { MIN_SECRET } from '../sources/definitions.js';
import { ENCODE_CREDENTIALS } from '../sources/kinds/values.js';
import { templateKeys } from '../sources/schema.js';
import { escapeFields } from '../sources/template-fields.js';
import type { JsonDocument } from './document.js';
import { type ConfigurationProblem, formatPath, type Path } from './problems.js';
import type { RuleOptions } from './rules.js';

const NAME = /[A-Za-z_]\w*/y;
const FILE = 'file:';
const MAX_NESTING = 8;
const FORMS = `use \${NAME}, \${NAME:-default} or \${file:PATH}, or write $\${ for the literal text \${`;
/** Matches a value that was probably meant as a placeholder, such as `$TOKEN`, `$(TOKEN)`, `%TOKEN%` or `{{ token }}`. */
const OTHER_SYNTAX = /^(\$[A-Z_][A-Z\d_]*|\$\([A-Za-z_]\w*\)|%[A-Z_][A-Z\d_]*%|\{\{.*\}\})$/;
/** Matches the paths of the secrets that grant access to a dispatcher or a provider. */
const CREDENTIALS = /^(tokens\.\d+|token|access\.jwt\.secret(\.\d+)?|(defaults|services\.\d+)\.providers\.\d+\.token)$/;
/** Matches a URL, before its expansion, up to the end of its user name and password. */
const URL_CREDENTIALS = /^(?:http|ws)s?:\/\/(?:\$\{[^}]*\}|(?!\$\{)[^/?#])*@/i;

class PlaceholderError extends Error {}
class UnavailableError extends PlaceholderError {}

/** Expands the placeholders in one string. Substituted text is never expanded again. */
class Expansion {
  /** The substituted values, each with the placeholder that it replaced. */
  readonly values = new Map<string, string>();
  /** A variable that is not set, and whose default is empty. */
  omitted: string | undefined = undefined;
  /** A file of one line that starts or ends with white space. */
  paddedFile: string | undefined = undefined;
  /** The part of the result that is written in the configuration, which includes a default that is used. */
  literal = '';
  private at = 0;

  constructor(
    private readonly text: string,
    private readonly path: Path,
    private readonly options: RuleOptions,
    /** Whether the result is a template of a source, in which substituted text must not be read as a param. */
    private readonly isTemplate: boolean,
  ) {}

  /**
   * Expands the text up to its end or, inside a placeholder, up to the closing brace.
   * @param isUsed False while skipping a default value that is not needed, whose variables and files need not exist.
   * @throws PlaceholderError
   */
  read(depth = 0, isUsed = true): string {
    const { text } = this;
    let result = '';
    while (this.at < text.length && (depth === 0 || text[this.at] !== '}')) {
      if (text.startsWith('${', this.at)) result += this.placeholder(depth + 1, isUsed);
      else {
        const part = this.skip('$${') ? '${' : text[this.at++];
        result += part;
        if (isUsed) this.literal += part;
      }
    }
    return result;
  }

  private skip(prefix: string): boolean {
    const found = this.text.startsWith(prefix, this.at);
    if (found) this.at += prefix.length;
    return found;
  }

  private placeholder(depth: number, isUsed: boolean): string {
    if (depth > MAX_NESTING) throw new PlaceholderError(`placeholders are nested more than ${MAX_NESTING} levels deep`);
    const start = this.at;
    this.skip('${');
    const value = this.skip(FILE) ? this.file(depth, isUsed) : this.variable(depth, isUsed);
    if (depth === 1) this.values.set(value, this.text.slice(start, this.at));
    return depth === 1 && this.isTemplate ? escapeFields(value) : value;
  }

  private close(): void {
    if (!this.skip('}')) throw new PlaceholderError(`invalid placeholder; ${FORMS}`);
  }

  private variable(depth: number, isUsed: boolean): string {
    NAME.lastIndex = this.at;
    const name = NAME.exec(this.text)?.[0];
    if (name === undefined) throw new PlaceholderError(`invalid placeholder; ${FORMS}`);
    this.at += name.length;
    const { environment = process.env } = this.options;
    const value = Object.hasOwn(environment, name) ? environment[name] : undefined;
    const fallback = this.skip(':-') ? this.read(depth, isUsed && !value) : undefined;
    this.close();
    if (isUsed && !value && fallback === '') this.omitted = name;
    if (isUsed && !value && fallback !== undefined) this.options.onDefault?.(name);
    if (fallback !== undefined) return value || fallback;
    if (value === undefined && isUsed) return this.unavailable(name, `the environment variable ${name} is not set`);
    return value ?? '';
  }

  private file(depth: number, isUsed: boolean): string {
    const { baseDirectory, readKeyFile } = this.options;
    const { literal } = this;
    const path = resolve(baseDirectory, this.read(depth, isUsed));
    this.literal = literal;
    this.close();
    if (!isUsed) return '';
    try {
      if (readKeyFile === undefined) throw new Error('files cannot be read without the readKeyFile option');
      const text = withoutFinalLineBreaks(readKeyFile(path));
      if (text !== text.trim() && !text.includes('\n')) this.paddedFile = path;
      return text;
    } catch (error) {
      return this.unavailable(path, `${path}: ${(error as Error).message}`);
    }
  }

  private unavailable(placeholder: string, reason: string): string {
    if (this.options.standIn === undefined) throw new UnavailableError(reason);
    return this.options.standIn(this.path, this.literal === '' && this.values.size === 0, placeholder);
  }
}

/** Whether a value is a literal CURVE public key. About one key in 200 happens to contain the start of a placeholder. */
function isCurveKey(name: string | number, value: string): boolean {
  const isPlaceholder = value.startsWith('${') && value.endsWith('}');
  return (name === 'key' || name === 'serverKey') && !isPlaceholder && curveKeyBytes(value) !== undefined;
}

function withoutFinalLineBreaks(text: string): string {
  let end = text.length;
  while (text[end - 1] === '\n' || text[end - 1] === '\r') end--;
  return text.slice(0, end);
}

/**
 * Replaces `${NAME}`, `${NAME:-default}` and `${file:PATH}` in the string values of a parsed configuration. Because the
 * document is already parsed, a substituted value can never change its structure.
 */
export class Placeholders {
  /** The values that may be secrets, each with the text to show instead. */
  readonly hidden = new Map<string, string>();
  /** Maps each expanded string, as error messages quote it, to its original text. */
  private readonly quoted = new Map<string, string>();
  /** The original text of each value that has expanded to an empty string, by formatted path. */
  private readonly empty = new Map<string, string>();
  /** The literal part of each expanded string, by formatted path. */
  private readonly literals = new Map<string, string>();
  private readonly omitted: { readonly path: Path; readonly name: string }[] = [];

  constructor(
    private readonly document: JsonDocument,
    private readonly options: RuleOptions,
  ) {
    this.expandAll(document.value, []);
  }

  private expandAll(parent: unknown, path: (string | number)[]): void {
    if (typeof parent !== 'object' || parent === null) return;
    for (const [key, value] of Array.isArray(parent) ? parent.entries() : Object.entries(parent)) {
      path.push(key);
      if (typeof value !== 'string') this.expandAll(value, path);
      else if (value.includes('${') && !isCurveKey(key, value)) Reflect.set(parent, key, this.expand(value, path));
      else if (OTHER_SYNTAX.test(value)) this.reportOtherSyntax(path);
      path.pop();
    }
  }

  private reportOtherSyntax(path: Path): void {
    const remedy = `a variable is written \${NAME}`;
    if (CREDENTIALS.test(path.join('.')))
      this.document.report([...path], `this secret would be used literally, and anyone could guess it; ${remedy}`);
    else this.document.warn(path, `this value is used literally; ${remedy}`);
  }

  private expand(text: string, path: Path): string {
    const key = path[0] === 'services' && path[2] === 'source' ? String(path[3]) : '';
    const isTemplate = templateKeys.includes(key);
    const expansion = new Expansion(text, path, this.options, isTemplate);
    try {
      const result = expansion.read();
      this.literals.set(formatPath(path), expansion.literal);
      if (expansion.omitted !== undefined) this.omitted.push({ path: [...path], name: expansion.omitted });
      if (result === '') this.empty.set(formatPath(path), text);
      if (expansion.paddedFile !== undefined) {
        const problem = 'starts or ends with white space, which becomes part of the value; remove it from the file';
        this.document.warn(path, `${expansion.paddedFile} ${problem}`);
      }
      if (expansion.values.size > 0) this.quoted.set(shown(result), shown(text));
      const credentials = path[0] === 'sources' ? URL_CREDENTIALS.exec(text)?.[0] : undefined;
      for (const [value, placeholder] of expansion.values) {
        if (value.length >= MIN_SECRET) this.hidden.set(value, placeholder);
        // The result can be a valid URL, whose host is the user name.
        if (credentials?.includes(placeholder) && /[/?#\\]/.test(value))
          this.document.reportUnusable(
            [...path],
            `the value of ${placeholder} changes the host of the URL; ${ENCODE_CREDENTIALS}`,
          );
      }
      return result;
    } catch (error) {
      if (!(error instanceof PlaceholderError)) throw error;
      if (error instanceof UnavailableError) this.options.onUnavailable?.(path);
      this.document.reportUnusable(path, error.message);
      return text;
    }
  }

  /** Returns a copy of the value at a path without the text that has come from variables and files. */
  literalOf<T>(value: T, path: Path): T {
    if (typeof value !== 'object' || value === null) return (this.literals.get(formatPath(path)) ?? value) as T;
    if (Array.isArray(value)) return value.map((each, index) => this.literalOf(each, [...path, index])) as T;
    const members = Object.entries(value).map(([key, each]) => [key, this.literalOf(each, [...path, key])]);
    return Object.fromEntries(members);
  }

  /** Returns a variable below the path that is not set and whose default is empty, as in `${TOKEN:-}`. */
  omittedIn(parent: Path): string | undefined {
    return this.omitted.find(({ path }) => parent.every((step, at) => path[at] === step))?.name;
  }

  /** Returns the problems with every substituted value replaced by its placeholder, and empty ones pointed out. */
  redact(problems: readonly ConfigurationProblem[]): ConfigurationProblem[] {
    return problems.map((problem) => {
      let { message } = problem;
      for (const [value, text] of [...this.quoted, ...this.hidden]) message = message.split(value).join(text);
      const empty = this.empty.get(problem.path);
      return { ...problem, message: empty === undefined ? message : `${message} (${empty} is empty)` };
    });
  }
}
