// Finds the servers of which stable Debian has only an old release. A current release is preferred.
import { existsSync, readdirSync, realpathSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { findProgram, NotInstalledError } from './processes.mjs';

/** Location to which `npm test -- --install` unpacks a current NATS server. */
const UNPACKED_NATS = fileURLToPath(new URL('../../node_modules/.cache/nats-server', import.meta.url));
/** Debian's start script. The `rabbitmq-server` on Debian's PATH is a wrapper that switches to another user. */
const DEBIAN_RABBITMQ = '/usr/lib/rabbitmq/bin/rabbitmq-server';

const NATS_REMEDY = 'download a release from https://nats.io/download and set NATS_SERVER_CURRENT to its nats-server';
const RABBITMQ_REMEDY =
  'run "micromamba create -p DIR -c conda-forge \'rabbitmq-server>=4\'" ' +
  'and set RABBITMQ_SERVER_CURRENT to DIR/bin/rabbitmq-server';

/** Returns the program that an environment variable names, or undefined if the variable is not set. */
function programIn(variable, remedy) {
  const path = process.env[variable];
  if (!path) return undefined;
  try {
    return findProgram(resolve(path));
  } catch {
    throw new NotInstalledError(`${variable} is ${path}, which is not an executable file; ${remedy}`);
  }
}

/** @throws NotInstalledError if there is no NATS server. */
export function findNats() {
  const chosen = programIn('NATS_SERVER_CURRENT', NATS_REMEDY);
  return chosen ?? (existsSync(UNPACKED_NATS) ? UNPACKED_NATS : findProgram('nats-server', NATS_REMEDY));
}

/**
 * Returns RabbitMQ's start script, its version, and the folder that holds the programs of its Erlang installation.
 * @throws NotInstalledError if there is no RabbitMQ server.
 */
export function findRabbitmq() {
  const found =
    programIn('RABBITMQ_SERVER_CURRENT', RABBITMQ_REMEDY) ?? findProgram('rabbitmq-server', RABBITMQ_REMEDY);
  const pluginsOf = (script) => join(dirname(realpathSync(script)), '../plugins');
  const program = existsSync(pluginsOf(found)) ? found : findProgram(DEBIAN_RABBITMQ, RABBITMQ_REMEDY);
  const core = readdirSync(pluginsOf(program)).find((name) => /^rabbit-\d/.test(name));
  const epmd = join(dirname(program), 'epmd');
  return {
    program,
    version: /\d+\.\d+\.\d+/.exec(core ?? '')?.[0] ?? 'unknown',
    erlang: dirname(existsSync(epmd) ? epmd : findProgram('epmd', RABBITMQ_REMEDY)),
  };
}

function warnBefore(name, current, remedy) {
  const isOutdated = (version) => version.localeCompare(current, 'en', { numeric: true }) < 0;
  return (version) =>
    isOutdated(version) ? `${name} ${version} is outdated; for ${current} or later, ${remedy}` : undefined;
}

export const natsWarning = warnBefore('NATS', '2.15', NATS_REMEDY);
export const rabbitmqWarning = warnBefore('RabbitMQ', '4.0', RABBITMQ_REMEDY);
