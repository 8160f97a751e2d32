// Everything that a test can need in addition to Node.js. A test declares its needs with `requires(…)` and is skipped
// where one is missing. The test runner reads this table to list the skipped tests and to install the packages.
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { accessSync, constants, existsSync, readdirSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { repository } from './command.js';
import { registryEnvironment } from './registry.js';

export interface Requirement {
  isMet(): boolean;
  /** Debian and Ubuntu packages that provide the requirement. */
  readonly packages?: readonly string[];
  /** Packages from conda-forge that provide the requirement, for programs that Debian lacks. */
  readonly conda?: readonly string[];
  /** Instruction for the user, if installing packages is not enough. */
  readonly remedy?: string;
  /** Whether only long tests need the packages, so that the regular suite does not install them. */
  readonly isForLongTests?: boolean;
}

/** The commits of the releases that tests build, because a clone can lack the tags. */
export const RELEASE_COMMITS = { '1.5.0': 'ac33d953', '2.0.0': 'ff967cd3' } as const;
export type Release = keyof typeof RELEASE_COMMITS;
/** The releases whose SDKs, edge and data the tests in `released` use with the current build. */
export const RELEASES = Object.keys(RELEASE_COMMITS) as Release[];
/** The release whose manual those tests run, and whose cluster they upgrade one node at a time. */
export const LAST_RELEASE: Release = '2.0.0';
/** Search path for servers. Debian installs them in `/usr/sbin`, which is not on the PATH of ordinary users. */
export const SERVER_PATH = `${process.env.PATH}${delimiter}/usr/sbin`;
const POSTGRES_VERSIONS = '/usr/lib/postgresql';
/** Returns the search path for the programs of PostgreSQL, which Debian installs in one folder per version. */
export const postgresPath = (): string =>
  (existsSync(POSTGRES_VERSIONS) ? readdirSync(POSTGRES_VERSIONS) : [])
    .map((version) => join(POSTGRES_VERSIONS, version, 'bin'))
    .concat(SERVER_PATH)
    .join(delimiter);
/** Path of a current NATS release, with which the tests that depend on the behavior of NATS run a second time. */
export const CURRENT_NATS = process.env.NATS_SERVER_CURRENT ?? join(repository, 'node_modules/.cache/nats-server');
/** Environment variable that turns a missing requirement into an error. The runner sets it for `--require-all`. */
export const REQUIRE_ALL_VARIABLE = 'TRUNKLINE_TEST_REQUIRE_ALL';
/** Start of the skip reason of a test with missing requirements. Their comma-separated names follow. */
export const SKIP_PREFIX = 'requires ';

/** Arguments of `unshare` for a private mount namespace. Without root, a user namespace is needed too. */
export const MOUNT_NAMESPACE = process.getuid?.() === 0 ? ['--mount'] : ['--map-root-user', '--mount'];

const PROBE_TIMEOUT_MS = 60_000;

function isExecutable(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

/** Returns every executable with this name on the search path, in search order. */
export function findPrograms(name: string, path = process.env.PATH ?? ''): string[] {
  const folders = path.split(delimiter).filter((folder) => folder !== '');
  return folders.map((folder) => join(folder, name)).filter(isExecutable);
}

function succeeds(command: string, args: readonly string[], path = process.env.PATH): boolean {
  const env = { ...registryEnvironment(), PATH: path };
  return spawnSync(command, args, { cwd: repository, env, stdio: 'ignore', timeout: PROBE_TIMEOUT_MS }).status === 0;
}

const interpreters = new Map<string, string | undefined>();

/** Returns the first `python3` on the PATH that can import the modules, or undefined if there is none. */
export function findPython(...modules: string[]): string | undefined {
  const program = `import ${['sys', ...modules].join(', ')}`;
  if (!interpreters.has(program)) {
    const found = findPrograms('python3').find((python) => succeeds(python, ['-c', program]));
    interpreters.set(program, found);
  }
  return interpreters.get(program);
}

const programs = (names: readonly string[], packages = names, path?: string): Requirement => ({
  isMet: () => names.every((name) => findPrograms(name, path).length > 0),
  packages,
});

const pythonModules = (modules: readonly string[], packages: readonly string[]): Requirement => ({
  isMet: () => findPython(...modules) !== undefined,
  packages,
});

/** Returns the folder of the conda environment with these packages. Another list or version gets another folder. */
export function condaPrefix(packages: readonly string[]): string {
  const name = createHash('sha256').update(packages.join(' ')).digest('hex').slice(0, 12);
  return join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'trunkline-tests', name);
}

/** Requires programs from a separate conda environment, which `--install` creates with micromamba. */
const condaPrograms = (names: readonly string[], packages: readonly string[]): Requirement => ({
  isMet: () => names.every((name) => isExecutable(join(condaPrefix(packages), 'bin', name))),
  conda: packages,
  remedy: `install micromamba and run: micromamba create -p ${condaPrefix(packages)} -c conda-forge ${packages.join(' ')}`,
});

/** The oldest Python that the Python SDK supports, and the tools that check the SDK. New linter versions add rules. */
const PYTHON_TOOLS = ['python=3.11', 'ruff=0.16', 'mypy=1.20', 'pytest', 'python-build', 'hatchling', 'websockets'];
export const pythonTool = (name: string): string => join(condaPrefix(PYTHON_TOOLS), 'bin', name);

/** The newest Python, with the optional packages that the Python SDK works with. */
const NEWEST_PYTHON = ['python=3.14', 'pytest', 'websockets', 'pydantic=2', 'fastapi-core', 'uvicorn'];
export const newestPythonTool = (name: string): string => join(condaPrefix(NEWEST_PYTHON), 'bin', name);

const GEVENT = ['python=3.14', 'gevent=25', 'django=6', 'gunicorn=25'];
export const GUNICORN = join(condaPrefix(GEVENT), 'bin/gunicorn');

const COMPOSE = ['docker-compose=5'];
/** Docker Compose, which can validate and resolve a file without a Docker engine. */
export const DOCKER_COMPOSE = join(condaPrefix(COMPOSE), 'bin/docker-compose');

const HTTPX_SSE = ['httpx-sse=0.4'];
export const HTTPX_PYTHON = join(condaPrefix(HTTPX_SSE), 'bin/python');

const GITEA_PACKAGES = ['gitea=1.25'];
export const GITEA = join(condaPrefix(GITEA_PACKAGES), 'bin/gitea');

const forLongTests = (requirement: Requirement): Requirement => ({ ...requirement, isForLongTests: true });

const npmPackage = (folder: string, name: string): Requirement => ({
  isMet: () => existsSync(join(repository, folder, 'node_modules', name)),
  remedy: `run: npm ci --prefix ${folder} --ignore-scripts`,
});

/** Checks that `ip` and `nft` can configure a network, inside namespaces that end with the probe. */
const canCreateNetworks = (): boolean =>
  process.getuid?.() === 0 &&
  succeeds('unshare', ['--net', '--mount', 'ip', 'link', 'add', 'type', 'veth'], SERVER_PATH) &&
  succeeds('unshare', ['--net', 'nft', 'list', 'ruleset'], SERVER_PATH);

const isGitClone = (): boolean => succeeds('git', ['ls-files', '--error-unmatch', 'package.json']);

export const requirements = {
  linux: { isMet: () => process.platform === 'linux', remedy: 'run the tests on Linux' },
  glibc: { isMet: () => succeeds('getconf', ['GNU_LIBC_VERSION']), remedy: 'run the tests on Linux with glibc' },
  sh: programs(['sh'], ['dash']),
  bash: programs(['bash']),
  zsh: programs(['zsh']),
  fish: programs(['fish']),
  coreutils: programs(['cat', 'echo', 'head', 'mkfifo', 'mv', 'rm', 'sleep', 'stty', 'tail', 'wc'], ['coreutils']),
  tmux: programs(['tmux', 'ps'], ['tmux', 'procps']),
  git: {
    isMet: () => findPrograms('tar').length > 0 && isGitClone(),
    packages: ['git', 'tar'],
    remedy: 'run the tests in a git clone',
  },
  npm: { isMet: () => findPrograms('npm').length > 0, remedy: 'put npm on the PATH' },
  npx: { isMet: () => findPrograms('npx').length > 0, remedy: 'put npx on the PATH' },
  prlimit: programs(['prlimit'], ['util-linux']),
  systemd: programs(['systemd-analyze'], ['systemd']),
  curl: programs(['curl']),
  chromium: programs(['chromium']),
  prometheus: programs(['prometheus', 'promtool'], ['prometheus']),
  'amqp-tools': programs(['amqp-publish'], ['amqp-tools']),
  'nats-server': programs(['nats-server'], ['nats-server'], SERVER_PATH),
  'nats-server-current': {
    isMet: () => isExecutable(CURRENT_NATS),
    remedy: 'set NATS_SERVER_CURRENT to the path of nats-server 2.15 or later, or run the tests with --install',
  },
  'redis-server': forLongTests(programs(['redis-server'], ['redis-server'], SERVER_PATH)),
  'redis-cli': forLongTests(programs(['redis-cli'], ['redis-tools'])),
  nginx: programs(['nginx'], ['nginx'], SERVER_PATH),
  nchan: forLongTests({
    isMet: () => existsSync('/usr/lib/nginx/modules/ngx_nchan_module.so'),
    packages: ['libnginx-mod-nchan'],
  }),
  libnats: forLongTests({
    isMet: () => succeeds('cc', ['-E', '-include', 'nats/nats.h', '-x', 'c', '/dev/null']),
    packages: ['gcc', 'libc6-dev', 'libnats-dev'],
  }),
  php: programs(['php'], ['php-cli']),
  firefox: forLongTests(programs(['firefox-esr'])),
  tinyproxy: forLongTests(programs(['tinyproxy'], ['tinyproxy-bin'])),
  gitea: forLongTests(condaPrograms(['gitea'], GITEA_PACKAGES)),
  haproxy: programs(['haproxy'], ['haproxy'], SERVER_PATH),
  mosquitto: programs(['mosquitto'], ['mosquitto'], SERVER_PATH),
  'mosquitto-clients': programs(['mosquitto_pub', 'mosquitto_sub'], ['mosquitto-clients']),
  postgresql: {
    isMet: () => ['initdb', 'postgres', 'psql'].every((name) => findPrograms(name, postgresPath()).length > 0),
    packages: ['postgresql'],
  },
  'rabbitmq-server': programs(['rabbitmq-server', 'epmd'], ['rabbitmq-server'], SERVER_PATH),
  python: pythonModules([], ['python3']),
  pyzmq: pythonModules(['zmq'], ['python3-zmq']),
  'python-tools': condaPrograms(['python', 'ruff', 'mypy', 'pytest'], PYTHON_TOOLS),
  'newest-python': condaPrograms(['python', 'pytest', 'uvicorn'], NEWEST_PYTHON),
  gevent: condaPrograms(['gunicorn'], GEVENT),
  'docker-compose': condaPrograms(['docker-compose'], COMPOSE),
  'httpx-sse': condaPrograms(['python'], HTTPX_SSE),
  pika: pythonModules(['pika'], ['python3-pika']),
  celery: pythonModules(['kombu', 'celery'], ['python3-kombu', 'python3-celery']),
  bunny: { isMet: () => succeeds('ruby', ['-e', 'require "bunny"']), packages: ['ruby-bunny'] },
  rabbitmqadmin: programs(['rabbitmqadmin'], ['rabbitmq-server']),
  'axe-core': npmPackage('test/tools', 'axe-core'),
  'oidc-provider': npmPackage('test/tools', 'oidc-provider'),
  mqtt: npmPackage('test/tools', 'mqtt'),
  vue: npmPackage('test/tools', '@vue/reactivity'),
  'test-runners': forLongTests(npmPackage('test/runners', 'vitest')),
  opentelemetry: npmPackage('test/tools', '@opentelemetry/sdk-trace-node'),
  pg: npmPackage('test/tools', 'pg'),
  'postgres-js': npmPackage('test/tools', 'postgres'),
  'sse-clients': npmPackage('test/tools', 'htmx-ext-sse'),
  'catalogue-packages': npmPackage('test/tools', 'feedsmith'),
  'typescript-5': npmPackage('test/tools', 'typescript'),
  'bench-clients': npmPackage('bench', 'bullmq'),
  'site-generator': npmPackage('site', '@rspress/core'),
  'network-namespaces': {
    isMet: canCreateNetworks,
    packages: ['iproute2', 'nftables'],
    remedy: 'run the tests as root on Linux',
  },
  'mount-namespaces': {
    isMet: () => succeeds('unshare', [...MOUNT_NAMESPACE, 'mount', '-t', 'tmpfs', 'none', tmpdir()]),
    packages: ['util-linux', 'mount'],
    remedy: 'run the tests on Linux, as root or with unprivileged user namespaces enabled',
  },
  'git-history': {
    isMet: () =>
      Object.values(RELEASE_COMMITS).every((commit) => succeeds('git', ['cat-file', '-e', `${commit}^{commit}`])),
    remedy: 'use a full git clone, or run: git fetch --unshallow',
  },
  'npm-registry': {
    isMet: () => succeeds('npm', ['view', 'ws', 'name', '--fetch-retries=0', '--fetch-timeout=20000']),
    remedy: 'put npm on the PATH and connect to an npm registry',
  },
} satisfies Record<string, Requirement>;

export type RequirementName = keyof typeof requirements;

const results = new Map<RequirementName, boolean>();

function isMet(name: RequirementName): boolean {
  if (!results.has(name)) results.set(name, requirements[name].isMet());
  return results.get(name) === true;
}

/**
 * Returns options for `test()` that skip the test unless all the requirements are met.
 * @throws Error if a requirement is missing and the runner was started with `--require-all`.
 */
export function requires(...names: RequirementName[]): { readonly skip: string | false } {
  const missing = names.filter((name) => !isMet(name));
  if (missing.length > 0 && process.env[REQUIRE_ALL_VARIABLE]) {
    throw new Error(
      `Missing test requirements: ${missing.join(', ')}. Run without --require-all to see how to meet them.`,
    );
  }
  return { skip: missing.length > 0 && `${SKIP_PREFIX}${missing.join(', ')}` };
}
