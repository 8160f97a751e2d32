import { exactNumber, isWellFormed } from '@trunkline/proto/internal';
import {
  createScanner,
  findNodeAtLocation,
  getLocation,
  type Node,
  type ParseError,
  parseTree,
  printParseErrorCode,
  visit,
} from 'jsonc-parser';
import { type ConfigurationProblem, formatPath, type Path } from './problems.js';
import { decodeText, LineMap } from './text.js';

/** Parser options that allow comments and trailing commas. */
const syntax = { disallowComments: false, allowTrailingComma: true, allowEmptyContent: false };
/** Maximum nesting depth of a configuration file. Prevents a stack overflow in the parser. */
const maxDepth = 100;
const maxSyntaxProblems = 50;

interface TextRange {
  readonly start: number;
  readonly end: number;
}

/** A value in a document. */
export interface Place {
  readonly document: JsonDocument;
  readonly path: Path;
}

/** A file that another includes. */
interface IncludedFile {
  readonly path: string;
  /** The path as the including file has it. */
  readonly name: string;
}

/**
 * A parsed JSON file with source positions and syntax errors. `JSON.parse` stops at the first error and silently keeps
 * the last of two duplicate keys. This class reports all syntax errors and duplicate keys, and still provides a value
 * for further validation if the errors leave the value unambiguous.
 */
export class JsonDocument {
  /**
   * The parsed value, or undefined if syntax errors prevent further validation. If `problems` is not empty, use the
   * value only to find more problems.
   */
  readonly value: unknown;
  /** The errors, including those of included files. */
  readonly problems: ConfigurationProblem[];
  /** Settings that are valid but probably unintended. */
  readonly warnings: ConfigurationProblem[];
  readonly #file: IncludedFile | undefined;
  /** Where the values that were added to `value` are written, by formatted path. */
  readonly #relocated = new Map<string, Place>();
  /** The values that the remedies of the reported errors would give to options. */
  readonly #remedies: { readonly owner: object; readonly key: string; readonly value: unknown }[] = [];
  readonly #reported = new Set<string>();
  readonly #root: Node | undefined;
  /**
   * The file contents. If the file has a syntax error, comments are blanked out so that they do not confuse the error
   * messages.
   */
  #text: string;
  readonly #lines: LineMap;
  /** Text ranges with syntax errors or unusable values. Later checks do not report the values in these ranges again. */
  #damaged: TextRange[] = [];

  constructor(bytes: Uint8Array, inclusion?: { readonly file: IncludedFile; readonly parent: JsonDocument }) {
    this.problems = inclusion?.parent.problems ?? [];
    this.warnings = inclusion?.parent.warnings ?? [];
    this.#file = inclusion?.file;
    const { text, problem } = decodeText(bytes);
    this.#text = text;
    this.#lines = new LineMap(text);
    if (problem !== undefined) this.#report(problem.offset, [], problem.message);
    else if (text.trim() === '') this.#report(0, [], 'the file is empty');
    else {
      const deep = tooDeep(text);
      if (deep !== undefined) this.#report(deep, [], `nested more than ${maxDepth} levels deep`);
      else {
        this.#root = this.#parse();
        this.value = this.#root === undefined ? undefined : contentOf(this.#root, this.#text);
      }
    }
  }

  /** Whether this file has errors of its own. */
  get hasProblems(): boolean {
    return this.#reported.size > 0;
  }

  /** Parses another file, whose errors and warnings are listed with those of this one. */
  include(file: IncludedFile, bytes: Uint8Array): JsonDocument {
    return new JsonDocument(bytes, { file, parent: this });
  }

  /** Makes the problems at and below a path point at the place from which its value was taken. */
  relocate(path: Path, place: Place): void {
    this.#relocated.set(formatPath(path), place);
  }

  /** Returns the place at which the value of a path is written. */
  locate(path: Path): Place {
    for (let length = this.#relocated.size === 0 ? 0 : path.length; length > 0; length--) {
      const place = this.#relocated.get(formatPath(path.slice(0, length)));
      if (place !== undefined) return { document: place.document, path: [...place.path, ...path.slice(length)] };
    }
    return { document: this, path };
  }

  /** Adds a warning at a path. Warnings do not make the file invalid. */
  warn(at: Path, message: string): void {
    this.warnings.push(this.describe(at, message));
  }

  /** Returns a message with the position of a path. */
  describe(at: Path, message: string): ConfigurationProblem {
    const { document, path } = this.locate(at);
    return document.#problem(document.#find(path, 'value')?.offset ?? 0, path, message);
  }

  /** Reports an error at a JSON path. The error points at the value, or at its key if `place` is `key`. */
  report(at: Path, message: string, place: 'value' | 'key' = 'value'): void {
    const { document, path } = this.locate(at);
    const node = document.#find(path, place);
    if (node !== undefined && document.#isDamaged(node)) return;
    document.#report(node?.offset ?? 0, path, message);
  }

  /** Reports a value that cannot be validated further. Later checks do not report the value again. */
  reportUnusable(path: Path, message: string): void {
    this.report(path, message);
    this.ignore(path);
  }

  /** Records the value that the remedy of an error gives to a key of an object in `value`. */
  noteRemedy(owner: object, key: string, value: unknown): void {
    this.#remedies.push({ owner, key, value });
  }

  /** Writes the recorded remedies into `value`, so that later checks report the errors that they would uncover. */
  applyRemedies(): void {
    for (const { owner, key, value } of this.#remedies) Reflect.set(owner, key, value);
  }

  /** Keeps later checks from reporting a value, because another error is the cause. */
  ignore(at: Path): void {
    const { document, path } = this.locate(at);
    const node = document.#find(path, 'value');
    if (node !== undefined) document.#damaged.push({ start: node.offset, end: node.offset + node.length });
  }

  /** Formats a location as `$.services[2].code (line 12)`, for messages that refer to a second location. */
  placeOf(at: Path): string {
    const { document, path } = this.locate(at);
    const { line } = document.#lines.at(document.#find(path, 'value')?.offset ?? 0);
    return `${formatPath(path)} (${document.#file === undefined ? '' : `${document.#file.name}, `}line ${line})`;
  }

  #problem(offset: number, path: Path, message: string): ConfigurationProblem {
    return { path: formatPath(path), message, ...this.#lines.at(offset), ...(this.#file && { file: this.#file.path }) };
  }

  #report(offset: number, path: Path, message: string): void {
    const key = `${formatPath(path)}: ${message}`;
    if (!this.#reported.has(key)) this.problems.push(this.#problem(offset, path, message));
    this.#reported.add(key);
  }

  #parse(): Node | undefined {
    let errors: ParseError[] = [];
    let tree = parseTree(this.#text, errors, syntax);
    if (errors.length > 0) {
      this.#text = withoutComments(this.#text);
      if (this.#refuseShellComments(errors)) {
        errors = [];
        tree = parseTree(this.#text, errors, syntax);
      }
    }
    if (errors.length === 0) {
      this.#reportKeysAndTexts(tree);
      return tree;
    }
    this.#reportSyntax(errors);
    const repaired = this.#repair(errors);
    this.#reportKeysAndTexts(repaired ?? tree);
    return repaired;
  }

  /** Reports comments that start with `#` and blanks them out, so that their words do not cause further errors. */
  #refuseShellComments(errors: readonly ParseError[]): boolean {
    const shell = errors.filter(({ offset }) => this.#text.charAt(offset) === '#').slice(0, maxSyntaxProblems);
    for (const { offset } of shell) {
      this.#report(offset, [], 'comments start with //, not with #');
      const line = /^[^\r\n]*/.exec(this.#text.slice(offset))![0];
      this.#text = this.#text.slice(0, offset) + ' '.repeat(line.length) + this.#text.slice(offset + line.length);
    }
    return shell.length > 0;
  }

  /**
   * Returns the syntax tree with unambiguous errors repaired: missing commas between elements, and bare words such as
   * 0x64 used as values. Returns undefined if there are other errors.
   */
  #repair(errors: readonly ParseError[]): Node | undefined {
    let text = this.#text;
    const damaged: TextRange[] = [];
    for (const error of errors) {
      if (printParseErrorCode(error.error) !== 'InvalidSymbol') continue;
      let start = error.offset;
      while (start > 0 && /[\w.+-]/.test(text.charAt(start - 1))) start--;
      const end = error.offset + error.length;
      // Give up repairing the JSON if the unquoted word is an object key, because the intended structure is unclear.
      if (/^\s*:/.test(text.slice(end))) return undefined;
      const filler = end - start < 2 ? '0' : '""';
      text = text.slice(0, start) + filler.padEnd(end - start) + text.slice(end);
      damaged.push({ start, end });
    }
    const left: ParseError[] = [];
    const tree = parseTree(text, left, syntax);
    if (left.some((error) => printParseErrorCode(error.error) !== 'CommaExpected')) return undefined;
    this.#damaged = damaged;
    return tree;
  }

  /**
   * Reports syntax errors. An error in the same word or phrase as the previous one is skipped, since it is probably a
   * consequence.
   */
  #reportSyntax(errors: readonly ParseError[]): void {
    let last: TextRange | undefined;
    for (const error of errors) {
      const kind = printParseErrorCode(error.error);
      const follows =
        last !== undefined &&
        kind.endsWith('Expected') &&
        /^[\w.:+ \t-]*$/.test(this.#text.slice(last.end, error.offset));
      last = { start: error.offset, end: Math.max(last?.end ?? 0, error.offset + error.length) };
      if (follows) continue;
      if (this.#reported.size >= maxSyntaxProblems) return;
      const { path } = getLocation(this.#text, error.offset);
      const { offset, message } = this.#syntaxProblem(kind, error);
      this.#report(
        offset,
        path.filter((segment) => segment !== ''),
        message,
      );
    }
  }

  #syntaxProblem(kind: string, { offset, length }: ParseError): { offset: number; message: string } {
    const before = this.#text.slice(0, offset);
    const next = this.#text.charAt(offset);
    const expectsElement = kind === 'ValueExpected' || kind === 'PropertyNameExpected';
    if (expectsElement && next === ',' && before.trimEnd().endsWith(',')) {
      return { offset, message: 'two commas in a row' };
    }
    // In a word such as 0x64, the parser reads 0 as a number and fails on the rest. The message shows the whole word.
    const wordStart = kind === 'InvalidSymbol' || kind === 'CommaExpected' ? (/[\w.+-]*$/.exec(before)?.[0] ?? '') : '';
    const found = JSON.stringify(wordStart + this.#text.slice(offset, offset + Math.min(length, 40)));
    const messages: Record<string, string> = {
      InvalidSymbol: `${found} is not a JSON value; strings need double quotes, and numbers must be decimal`,
      InvalidNumberFormat: `${found} is not a JSON number`,
      PropertyNameExpected: 'a key in double quotes is expected here',
      ValueExpected: this.#text.trim() === '' ? 'the file has only comments' : 'a value is expected here',
      ColonExpected: 'a colon is expected here',
      CommaExpected: wordStart === '' ? 'a comma is expected before this' : `${found} is not a JSON value`,
      CloseBraceExpected: 'the file ends before a closing }',
      CloseBracketExpected: 'the file ends before a closing ]',
      EndOfFileExpected: 'unexpected content after the end of the configuration',
      UnexpectedEndOfComment: 'the file ends inside this comment',
      UnexpectedEndOfString: 'the string has no closing quote',
      UnexpectedEndOfNumber: `${found} is not a JSON number`,
      InvalidUnicode: 'invalid \\u escape sequence in a string',
      InvalidEscapeCharacter: 'invalid escape sequence in a string',
      InvalidCharacter: 'control character in a string; use an escape sequence',
    };
    return { offset: offset - wordStart.length, message: messages[kind] ?? 'invalid JSON' };
  }

  #reportKeysAndTexts(node: Node | undefined, path: Path = []): void {
    this.#reportHalfCharacter(node, path);
    if (node?.type === 'array') {
      for (const [index, child] of (node.children ?? []).entries()) this.#reportKeysAndTexts(child, [...path, index]);
    }
    if (node?.type !== 'object') return;
    const seen = new Map<string, Node>();
    for (const { key, keyNode, value } of propertiesOf(node)) {
      this.#reportHalfCharacter(keyNode, [...path, key]);
      const first = seen.get(key);
      if (first === undefined) seen.set(key, keyNode);
      else {
        const { line, column } = this.#lines.at(first.offset);
        this.#report(keyNode.offset, [...path, key], `duplicate key; first defined at line ${line}, column ${column}`);
      }
      this.#reportKeysAndTexts(value, [...path, key]);
    }
  }

  /** Reports a string with a lone surrogate, which cannot be encoded as UTF-8 and sent to a peer. */
  #reportHalfCharacter(node: Node | undefined, path: Path): void {
    if (typeof node?.value !== 'string' || isWellFormed(node.value)) return;
    this.#report(node.offset, path, 'lone surrogate; write a character above U+FFFF as two \\u escape sequences');
  }

  #find(path: Path, place: 'value' | 'key'): Node | undefined {
    if (this.#root === undefined) return undefined;
    for (let length = path.length; length >= 0; length--) {
      const node = findNodeAtLocation(this.#root, path.slice(0, length));
      if (node === undefined) continue;
      const isKey = place === 'key' && length === path.length && node.parent?.type === 'property';
      return isKey ? node.parent?.children?.[0] : node;
    }
    return this.#root;
  }

  #isDamaged(node: Node): boolean {
    return this.#damaged.some(({ start, end }) => node.offset >= start && node.offset < end);
  }
}

/** Replaces each character of a comment with a space, which preserves all offsets. */
function withoutComments(text: string): string {
  const parts: string[] = [];
  let end = 0;
  const onComment = (offset: number, length: number) => {
    parts.push(text.slice(end, offset), text.slice(offset, offset + length).replaceAll(/[^\r\n]/g, ' '));
    end = offset + length;
  };
  visit(text, { onComment }, syntax);
  return parts.join('') + text.slice(end);
}

/** Returns the offset of the first bracket that exceeds the maximum nesting depth, if any. */
function tooDeep(text: string): number | undefined {
  const scanner = createScanner(text, true);
  let depth = 0;
  // Detect the end of the file by its token length of 0, because the library's token kinds are a const enum that cannot
  // be imported.
  for (scanner.scan(); scanner.getTokenLength() > 0; scanner.scan()) {
    const token = scanner.getTokenLength() === 1 ? text.charAt(scanner.getTokenOffset()) : '';
    if (token === '{' || token === '[') depth++;
    else if (token === '}' || token === ']') depth--;
    if (depth > maxDepth) return scanner.getTokenOffset();
  }
  return undefined;
}

function* propertiesOf(node: Node): Iterable<{ key: string; keyNode: Node; value: Node }> {
  for (const property of node.children ?? []) {
    const [keyNode, value] = property.children ?? [];
    if (keyNode !== undefined && value !== undefined) yield { key: String(keyNode.value), keyNode, value };
  }
}

/**
 * Converts a syntax node to a value. The first of two duplicate keys wins, matching the positions in error messages.
 * `__proto__` is treated as an ordinary key.
 */
function contentOf(node: Node, text: string): unknown {
  if (node.type === 'array') return (node.children ?? []).map((child) => contentOf(child, text));
  // The parser rounds numbers that do not fit a double, so parse the source text again.
  if (node.type === 'number' && !Number.isSafeInteger(node.value)) {
    return exactNumber(text.slice(node.offset, node.offset + node.length));
  }
  if (node.type !== 'object') return node.value;
  const object = {};
  for (const { key, value } of propertiesOf(node)) {
    if (Object.hasOwn(object, key)) continue;
    Object.defineProperty(object, key, {
      value: contentOf(value, text),
      enumerable: true,
      writable: true,
      configurable: true,
    });
  }
  return object;
}
