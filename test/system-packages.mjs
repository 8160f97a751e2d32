// What some tests need from the system beside Node.js: installed from Debian's packages where this process may do that,
// otherwise the one command that installs it is named.
import { spawnSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** Each: which test files need it, how to see that it is there, and Debian's packages that bring it. */
const needs = [
  {
    files: /[\\/]python[\\/]/,
    probe: ['/usr/bin/python3', ['-c', 'import zmq, google.protobuf']],
    packages: ['python3-zmq', 'python3-protobuf'],
  },
  { files: /[\\/]python[\\/]/, probe: ['protoc', ['--version']], packages: ['protobuf-compiler'] },
  { files: /[\\/]browser[\\/]|operators/, probe: ['chromium', ['--version']], packages: ['chromium'] },
  { files: /[\\/]monitoring[\\/]|operators/, probe: ['promtool', ['--version']], packages: ['prometheus'] },
  {
    files: /amqp-clients/,
    probe: ['/usr/bin/python3', ['-c', 'import pika, kombu, celery']],
    packages: ['python3-pika', 'python3-kombu', 'python3-celery'],
  },
  { files: /amqp-clients/, probe: ['ruby', ['-e', 'require "bunny"']], packages: ['ruby-bunny'] },
  { files: /amqp-clients/, probe: ['amqp-publish', ['--help']], packages: ['amqp-tools'] },
  { files: /cluster|bench/, probe: ['nats-server', ['--version']], packages: ['nats-server'] },
  // only root can use them
  ...(process.getuid?.() === 0
    ? [
        { files: /partitions/, probe: ['nft', ['--version']], packages: ['nftables'] },
        { files: /partitions/, probe: ['ip', ['-V']], packages: ['iproute2'] },
      ]
    : []),
  { files: /terminal/, probe: ['tmux', ['-V']], packages: ['tmux', 'procps'] },
  { files: /completion/, probe: ['zsh', ['--version']], packages: ['zsh'] },
  { files: /completion/, probe: ['fish', ['--version']], packages: ['fish'] },
];

/** Debian has servers where only root looks. */
const withServers = { ...process.env, PATH: `${process.env.PATH}${delimiter}/usr/sbin` };
const works = ([program, args]) => spawnSync(program, args, { stdio: 'ignore', env: withServers }).status === 0;
const missing = (files) =>
  needs
    .filter((need) => files.some((file) => need.files.test(file)) && !works(need.probe))
    .flatMap((need) => need.packages);

const cache = fileURLToPath(new URL('../node_modules/.cache/', import.meta.url));

/**
 * Takes the one file `rabbitmqadmin` out of Debian's package of RabbitMQ: installing that would start a broker at the ports that
 * dispatchers have.
 */
function unpackRabbitmqadmin() {
  if (existsSync('/usr/bin/rabbitmqadmin') || existsSync(join(cache, 'rabbitmqadmin'))) return true;
  const cwd = mkdtempSync(join(tmpdir(), 'trunkline-package-'));
  const download = () => spawnSync('apt-get', ['download', 'rabbitmq-server'], { cwd, stdio: 'inherit' }).status === 0;
  try {
    if (!download()) {
      spawnSync('apt-get', ['update'], { stdio: 'inherit' });
      if (!download()) return false;
    }
    const file = readdirSync(cwd).find((name) => name.endsWith('.deb'));
    if (file === undefined || spawnSync('dpkg-deb', ['-x', file, 'unpacked'], { cwd }).status !== 0) return false;
    mkdirSync(cache, { recursive: true });
    copyFileSync(join(cwd, 'unpacked/usr/bin/rabbitmqadmin'), join(cache, 'rabbitmqadmin'));
    return true;
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

/** Returns whether everything is there that these test files need. */
export function ensureSystemPackages(files) {
  if (files.some((file) => file.includes('rabbitmqadmin')) && !unpackRabbitmqadmin()) {
    console.error('The tests need rabbitmqadmin from the package rabbitmq-server of Debian and Ubuntu in /usr/bin.');
    return false;
  }
  const packages = missing(files);
  if (packages.length === 0) return true;
  const install = ['install', '-y', '--no-install-recommends', ...packages];
  if (process.getuid?.() === 0 && works(['apt-get', ['--version']])) {
    console.log(`installing for the tests: ${packages.join(' ')}`);
    const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' };
    spawnSync('apt-get', ['update'], { stdio: 'inherit', env });
    spawnSync('apt-get', install, { stdio: 'inherit', env });
    if (missing(files).length === 0) return true;
  }
  console.error(`The tests need programs that this system lacks. On Debian and Ubuntu this installs them:

  sudo apt-get ${install.join(' ')}
`);
  return false;
}
