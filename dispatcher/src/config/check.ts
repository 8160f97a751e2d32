import { hash } from 'node:crypto';
import type { SourcesDefinition } from '../sources/definitions.js';
import { SourceModules } from '../sources/modules/source-modules.js';
import { checkCertificates } from './certificates.js';
import { checkHandlerModules } from './check-handlers.js';
import { JsonDocument } from './document.js';
import { readKeyFile } from './key-files.js';
import { parseFile, readBytes } from './load.js';
import { ConfigurationError, type ConfigurationProblem, formatPath, formatProblem, type Path } from './problems.js';

export interface CheckedFile {
  readonly file: string;
  /** Validation errors. Empty if the file is valid. */
  readonly problems: readonly ConfigurationProblem[];
  /** Settings that are valid but probably unintended. Absent if there are none. */
  readonly warnings?: readonly ConfigurationProblem[];
}

/**
 * Validates configuration files as startup and reload do, without applying them. An invalid or missing file is reported
 * in the result instead of throwing.
 * @param withoutSecrets Makes a placeholder whose variable or file is not available a warning instead of an error.
 * @param production Adds the findings of the production checklist to the problems.
 */
export async function checkFiles(
  files: readonly string[],
  withoutSecrets = false,
  production = false,
): Promise<CheckedFile[]> {
  const checked: CheckedFile[] = [];
  // One at a time, because two files may name the same data directory.
  for (const file of files) checked.push(await checkFile(file, withoutSecrets, production));
  return checked;
}

async function checkFile(file: string, withoutSecrets: boolean, production: boolean): Promise<CheckedFile> {
  const unavailable = new Set<string>();
  const onUnavailable = (path: Path) => void (withoutSecrets && unavailable.add(formatPath(path)));
  try {
    const bytes = await readBytes(file);
    const loaded = parseFile(file, bytes, readKeyFile, { onUnavailable, production });
    const { dataDirectory } = loaded.configuration;
    const stored =
      dataDirectory === undefined
        ? undefined
        : await (await import('./check-store.js')).checkStore(loaded.configuration, dataDirectory);
    const modules = await checkModules(bytes, loaded.configuration.sources);
    const handlers = await checkHandlerModules(loaded.configuration);
    const certificates = await checkCertificates(loaded.configuration);
    const warnings = [
      ...loaded.warnings,
      ...handlers,
      ...certificates,
      ...modules.warnings,
      ...(stored?.warnings ?? []),
    ];
    const problems = [...modules.problems, ...(stored?.problems ?? []), ...(loaded.findings ?? [])];
    return { file, problems, ...(warnings.length === 0 ? {} : { warnings }) };
  } catch (error) {
    if (!(error instanceof ConfigurationError)) throw error;
    const skipped = error.problems.filter(({ path }) => unavailable.has(path));
    if (skipped.length === 0) return { file, problems: error.problems };
    const warnings = [
      ...skipped.map((problem) => ({ ...problem, message: `not checked: ${problem.message}` })),
      { path: '$', message: 'the stored queues were not compared with the file' },
    ];
    const problems = error.problems.filter(({ path }) => !unavailable.has(path));
    return {
      file,
      problems: production && problems.length === 0 ? await findWithoutSecrets(file) : problems,
      warnings,
    };
  }
}

/** The options whose URL can be a secret as a whole, with a valid scheme. */
const SECRET_URLS = [
  [/^sources\..+\.(http|oauth\.url)$/, 'https://'],
  [/^sources\..+\.websocket$/, 'wss://'],
] as const;

/** Equal placeholders get equal values, because all NATS addresses must have the same password. */
function standIn(path: Path, isFirst: boolean, placeholder: string): string {
  const digest = hash('sha1', placeholder, 'buffer');
  // Nothing is known about the credentials or the encryption of such an address, and loopback needs neither.
  if (isFirst && /^cluster\.nats\.\d+$/.test(path.join('.'))) return `nats://127.${digest.subarray(0, 3).join('.')}`;
  const scheme = isFirst ? SECRET_URLS.find(([pattern]) => pattern.test(path.join('.')))?.[1] : undefined;
  return `${scheme ?? ''}x${digest.toString('hex')}`;
}

/** Returns the production findings of a file whose secrets are not available, because none depends on their values. */
async function findWithoutSecrets(file: string): Promise<readonly ConfigurationProblem[]> {
  try {
    return parseFile(file, await readBytes(file), readKeyFile, { production: true, standIn }).findings!;
  } catch (error) {
    if (!(error instanceof ConfigurationError)) throw error;
    const message = 'the production checks need the real value of a placeholder that this option depends on';
    return error.problems.map((problem) => ({ ...problem, message }));
  }
}

/**
 * Loads the modules of the sources that the dispatcher runs. The check may run without the packages and secrets of
 * production, so a failure that can depend on them is a warning.
 */
async function checkModules(bytes: Uint8Array, sources?: SourcesDefinition) {
  const failures = sources === undefined ? [] : await SourceModules.check(sources);
  if (failures.length === 0) return { problems: [], warnings: [] };
  const [errors, warnings] = [new JsonDocument(bytes), new JsonDocument(bytes)];
  for (const { source, message, isInvalid } of failures)
    (isInvalid ? errors : warnings).report(['sources', source, 'module'], message);
  return { problems: errors.problems, warnings: warnings.problems };
}

/** Formats each problem and warning as `FILE:LINE:COLUMN: PATH: message`. Warning messages start with `warning:`. */
export function formatChecks(checked: readonly CheckedFile[]): string[] {
  return checked.flatMap(({ file, problems, warnings = [] }) => [
    ...problems.map((problem) => formatProblem(file, problem)),
    ...warnings.map((warning) => formatProblem(file, { ...warning, message: `warning: ${warning.message}` })),
  ]);
}
