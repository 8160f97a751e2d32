import { readKeyFile, recordingReader } from './key-files.js';
import { type LoadedConfiguration, parseFile, readBytes } from './load.js';
import { ConfigurationError, formatProblem } from './problems.js';

/** The contents of files, by absolute path. */
type Contents = ReadonlyMap<string, string>;

/** Maximum number of changed files for which every pair of files is tried as a certificate and its key. */
const MAX_PAIRED_FILES = 8;

export interface Renewal {
  readonly snapshot: ConfigurationSnapshot;
  /** The changed files whose new contents were accepted. */
  readonly accepted: readonly string[];
  /** The reasons why other changed files keep their previous contents. */
  readonly problems: readonly string[];
  /** Whether a file could not be read. The cause can disappear without a change to the file. */
  readonly incomplete: boolean;
}

/**
 * A valid configuration together with the contents of all files that it was built from. A renewed certificate is
 * combined with this saved copy, so that edits to the configuration file and its contracts take effect only on a reload.
 */
export class ConfigurationSnapshot {
  readonly loaded: LoadedConfiguration;
  private readonly contents = new Map<string, string>();
  private readonly contracts = new Map<string, string>();

  /** @throws ConfigurationError */
  private constructor(
    private readonly file: string,
    readonly bytes: Uint8Array,
    known: Contents,
    knownContracts: Contents,
  ) {
    const readContract = recordingReader(this.contracts, knownContracts);
    this.loaded = parseFile(file, bytes, recordingReader(this.contents, known), { readContract });
  }

  /** @throws ConfigurationError if the file is invalid, missing or unreadable. */
  static async read(file: string): Promise<ConfigurationSnapshot> {
    return new ConfigurationSnapshot(file, await readBytes(file), new Map(), new Map());
  }

  /**
   * Like `read`, for contents that are in memory. Relative paths refer to the directory of `file`.
   * @param contracts The contracts that are in memory too.
   * @throws ConfigurationError
   */
  static of(file: string, bytes: Uint8Array, contracts: Contents = new Map()): ConfigurationSnapshot {
    return new ConfigurationSnapshot(file, bytes, new Map(), contracts);
  }

  /** Paths of the certificates, keys and other files that the configuration file refers to. */
  get keyFiles(): readonly string[] {
    return [...this.contents.keys()];
  }

  /** The contents of all files, as a JSON value. They include secrets. */
  get inputs(): unknown {
    return [this.bytes.toBase64(), [...this.contents], [...this.contracts]];
  }

  /** Rereads some of the key files, and accepts as many of the changed ones as leave the configuration valid. */
  renew(paths: readonly string[]): Renewal {
    const changed = new Map<string, string>();
    const unreadable: string[] = [];
    for (const path of paths.filter((each) => this.contents.has(each))) {
      try {
        const text = readKeyFile(path);
        if (text !== this.contents.get(path)) changed.set(path, text);
      } catch (error) {
        unreadable.push(`${path}: ${(error as Error).message}`);
      }
    }
    let snapshot: ConfigurationSnapshot = this;
    let invalid: string[] | undefined;
    const accepted: string[] = [];
    for (const group of groupsOf([...changed.keys()])) {
      if (group.some((path) => accepted.includes(path))) continue;
      try {
        const contents = new Map([...snapshot.contents, ...[...changed].filter(([path]) => group.includes(path))]);
        snapshot = new ConfigurationSnapshot(this.file, this.bytes, contents, this.contracts);
        accepted.push(...group);
      } catch (error) {
        if (!(error instanceof ConfigurationError)) throw error;
        invalid ??= error.problems.map((problem) => formatProblem(this.file, problem));
      }
    }
    return { snapshot, accepted, problems: [...unreadable, ...(invalid ?? [])], incomplete: unreadable.length > 0 };
  }
}

/**
 * Yields the sets of changed files to try: all together, then each alone, then each pair. A certificate is valid only
 * together with its key, and one invalid file must not hold back an unrelated one, such as a withdrawn signing key.
 */
function* groupsOf(paths: readonly string[]): Generator<readonly string[]> {
  if (paths.length > 0) yield paths;
  if (paths.length > 1) yield* paths.map((path) => [path]);
  if (paths.length <= 2 || paths.length > MAX_PAIRED_FILES) return;
  for (const [index, first] of paths.entries()) yield* paths.slice(index + 1).map((second) => [first, second]);
}
