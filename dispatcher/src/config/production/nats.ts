// Whoever reaches NATS has full access to the cluster, so it gets the checks of a listener.
import type { Path } from '../../options/json.js';
import type { Configuration } from '../../routing/configuration.js';
import { isRemoteServer, usesTls } from '../../routing/nats-servers.js';
import { requiresAuthentication } from '../../routing/plan/clients.js';
import type { Finding, ValidFile } from './finding.js';

/** The `listener` by which an acknowledgement refers to NATS. */
export const NATS_LISTENER = 'nats';
/** Captures the password or token of a URL, as it is written. */
const SECRET = /^\w+:\/\/(?:[^:@]*:)?(.+)@/s;

export function* natsFindings(configuration: Configuration): Generator<Finding> {
  const { cluster, curve } = configuration;
  const index = cluster?.servers.findIndex(isRemoteServer) ?? -1;
  if (cluster === undefined || index < 0) return;
  const at: Path = ['cluster', 'nats', index];
  if (!SECRET.test(cluster.servers[index]!) && !cluster.credentialsFile && !cluster.tls?.certificateFile) {
    const remedy = `require a password in NATS and write "nats://trunkline:\${NATS_PASSWORD}@HOST:4222", or set "credentialsFile" or "tls.certificateFile"`;
    const message = `whoever reaches NATS without credentials has full access to every node: ${remedy}`;
    yield { name: 'open-nats', at, message, isFatal: requiresAuthentication(configuration) };
  }
  if (!usesTls(cluster)) {
    const message = `the keys of the nodes and their messages reach NATS without encryption${curve ? ', which "curve" does not cover' : ''}: use tls:// addresses`;
    yield { name: 'unencrypted', at, listener: NATS_LISTENER, message, isFatal: curve !== undefined };
  }
}

/** Yields the NATS addresses whose password or token is written in the file. */
export function* literalNatsSecrets({ input, literalAt }: ValidFile): Generator<Path> {
  for (const [index, url] of (input.cluster?.nats ?? []).entries()) {
    const at = ['cluster', 'nats', index];
    const secret = SECRET.exec(url)?.[1];
    if (secret !== undefined && SECRET.exec(literalAt(url, at))?.[1] === secret) yield at;
  }
}
