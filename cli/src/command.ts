import { parseArgs } from 'node:util';
import { maxDuration, parseDuration } from '@trunkline/dispatcher/internal/cli';
import { checkPrecision, decodeParams, TrunklineError } from '@trunkline/proto/internal';
import { Exit, Failure } from './exit.js';
import { didYouMean } from './suggestions.js';

export interface Option {
  /**
   * Placeholder for the option's value in the help text, or undefined for a boolean flag. If the placeholder is FILE,
   * shell completion suggests file names.
   */
  readonly value?: string;
  readonly help: string;
  /** The allowed values, if the option accepts only a fixed set. */
  readonly choices?: readonly string[];
}

export type Options = Readonly<Record<string, Option>>;

export interface Command {
  readonly name: string;
  readonly summary: string;
  /**
   * The operands as shown in the usage line. Shell completion offers files for FILE, service codes for CODE, and the
   * listed words for alternatives such as `bash|zsh|fish`.
   */
  readonly operands?: string;
  /** Allowed number of operands before `--`. */
  readonly count: { readonly min: number; readonly max: number };
  /** Whether a command line may follow `--`. */
  readonly takesCommand?: boolean;
  readonly options: Options;
  /** Additional paragraphs at the end of the help. */
  readonly details?: string;
  /** Returns the exit code. */
  run(input: Input): Promise<number>;
}

const usage = (message: string): Failure => new Failure(Exit.USAGE, message);

export function unknownCommand(name: string, known: readonly string[]): Failure {
  return usage(`unknown command ${name}${didYouMean(name, known)} (see trunkline --help)`);
}

/** The parsed options and operands of a command. */
export class Input {
  constructor(
    private readonly values: Readonly<Record<string, string | true>>,
    readonly operands: readonly string[],
    /** The arguments after `--`. */
    readonly command: readonly string[],
    /** The name that was given in place of the code. */
    readonly serviceName?: string,
  ) {}

  /** Returns the input with codes in place of the name in the first operand. */
  resolved(codes: string): Input {
    const [name, ...rest] = this.operands;
    return new Input(this.values, [codes, ...rest], this.command, name);
  }

  flag(name: string): boolean {
    return this.values[name] !== undefined;
  }

  text(name: string): string | undefined {
    return this.values[name] as string | undefined;
  }

  integer(name: string, min: number, max = Number.MAX_SAFE_INTEGER): number | undefined {
    const text = this.text(name);
    return text === undefined ? undefined : integerOf(`--${name}`, text, min, max);
  }

  /** Parses a duration option, in milliseconds. */
  duration(name: string): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const value = parseDuration(text);
    if (value === undefined || value < 1 || value > maxDuration) {
      throw usage(`--${name} must be a duration such as 500ms, 2s, 5m or 1h, not ${JSON.stringify(text)}`);
    }
    return value;
  }

  /** Parses `--params` as JSON, preserving large integers. */
  params(): unknown {
    const text = this.text('params');
    if (text === undefined) return undefined;
    // Node.js replaces every byte of an argument that is not UTF-8 with this character, so different params would be
    // equal.
    if (text.includes('\ufffd')) {
      throw usage('--params is not UTF-8: convert it, or write \\ufffd if you mean the replacement character');
    }
    try {
      const params = decodeParams(new TextEncoder().encode(text));
      checkPrecision(text);
      return params;
    } catch (error) {
      if (!(error instanceof TrunklineError)) throw error;
      throw usage(`--params: ${error.message}: ${JSON.stringify(text)}`);
    }
  }

  /** Parses the first operand as a service code. */
  code(): number {
    return integerOf('the service code', this.operands[0]!, 1, 0xffff_ffff);
  }

  /** Like `code`, but also accepts the 11 digits of an automatic dead letter queue. */
  queueCode(): number {
    const [text = ''] = this.operands;
    return /^1\d{10}$/.test(text) ? Number(text) : this.code();
  }
}

export function integerOf(what: string, text: string, min: number, max: number): number {
  const value = /^\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
  if (value >= min && value <= max) return value;
  throw usage(`${what} must be an integer from ${min} to ${max}, not ${JSON.stringify(text)}`);
}

/** @throws Failure USAGE */
export function parseInput(command: Command, args: readonly string[]): Input | 'help' {
  const { options } = command;
  const config: Record<string, { type: 'string' | 'boolean'; short?: string }> = {};
  for (const [name, { value }] of Object.entries(options)) {
    config[name] = { type: value === undefined ? 'boolean' : 'string' };
  }
  config.help = { type: 'boolean', short: 'h' };
  const { tokens } = parseArgs({
    args: [...args],
    options: config,
    strict: false,
    allowPositionals: true,
    tokens: true,
  });
  const values: Record<string, string | true> = {};
  const operands: string[] = [];
  let end = args.length;
  for (const token of tokens) {
    if (token.kind === 'option-terminator') end = Math.min(end, token.index);
    else if (token.kind === 'positional') {
      if (token.index < end) operands.push(token.value);
    } else {
      const { name, rawName, value } = token;
      if (name === 'help') return 'help';
      if (values[name] !== undefined) throw usage(`${rawName} is given twice`);
      values[name] = optionValue(command, name, rawName, value);
    }
  }
  const rest = args.slice(end + 1);
  checkOperands(command, operands, rest);
  return new Input(values, operands, rest);
}

function optionValue(
  { name: command, options }: Command,
  name: string,
  rawName: string,
  value: string | undefined,
): string | true {
  const option = Object.hasOwn(options, name) ? options[name] : undefined;
  if (option === undefined) {
    const hint = didYouMean(name, [...Object.keys(options), 'help'], '--');
    throw usage(`unknown option ${rawName}${hint} (see trunkline ${command} --help)`);
  }
  if (option.value === undefined) {
    if (value !== undefined) throw usage(`${rawName} takes no value`);
    return true;
  }
  if (value === undefined) throw usage(`${rawName} requires a value: ${rawName} ${option.value}`);
  if (option.choices !== undefined) checkChoice(rawName, option.choices, value);
  return value;
}

/** @throws Failure USAGE if the value is not one of the choices. */
export function checkChoice(what: string, choices: readonly string[], value: string): void {
  if (choices.includes(value)) return;
  const hint = didYouMean(value, choices);
  throw usage(`${what} must be one of ${choices.join(', ')}, not ${JSON.stringify(value)}${hint}`);
}

function checkOperands(command: Command, operands: readonly string[], rest: readonly string[]): void {
  const { name, count, takesCommand = false } = command;
  if (operands.length < count.min) throw usage(`${name} requires ${command.operands} (see trunkline ${name} --help)`);
  const extra = operands[count.max] ?? (takesCommand ? undefined : rest[0]);
  if (extra === undefined) return;
  const hint = takesCommand ? '; put -- before the command to run' : '';
  throw usage(`unexpected argument ${JSON.stringify(extra)} for ${name}${hint}`);
}

export const exitHelp = `Exit codes:
  0  success; also after SIGINT or SIGTERM, or when the output pipe is closed
  1  failure: connection refused or closed permanently, stream ended with an error, address in use
  2  invalid command line or configuration file
  3  request rejected; the error code is printed to standard error
  4  timeout (see --timeout)
  5  the outcome of a command is unknown
  130, 143  the request or publish command was interrupted by SIGINT or SIGTERM before it completed
If a stream ends with the exit code of a provider's command (EXITED), sub and request exit with that code.`;
