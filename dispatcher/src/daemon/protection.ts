import { isDeepStrictEqual } from 'node:util';
import { isLoopback, parseAddress, TrunklineError } from '@trunkline/proto/internal';
import type { Configuration } from '../routing/configuration.js';
import { keptListen } from '../routing/configuration-diff.js';
import { isOpen } from '../routing/plan/clients.js';
import { isWithin } from '../routing/plan/permission-changes.js';

/** A listener, with the settings that decide who can reach it and that only a restart can change. */
interface Entrance {
  /** The setting that opens the listener. */
  readonly setting: 'listen' | 'http' | 'amqp';
  readonly address: string;
  readonly protocol: string;
  /** `ipc`, `loopback`, `*` for all interfaces, or the host of one interface. */
  readonly reach: string;
  /** 0 without CURVE, 1 if clients need the server's key, and 2 if they must also be on the allowlist. */
  readonly curve: number;
  readonly origins: readonly string[];
}

/**
 * Rejects a reload that turns authentication off, or that would admit a client that neither configuration admits. That
 * happens if the new configuration grants more, and relies on a restriction of the listeners that needs a restart.
 * @throws TrunklineError CONFIG_INVALID
 */
export function checkProtection(running: Configuration, next: Configuration): void {
  if (!grantsMore(running, next)) return;
  const planned = entrancesOf(next);
  if (isOpen(next) && !isOpen(running) && planned.some(({ curve }) => curve < 2)) {
    const effect =
      'with neither "tokens" nor "access", every client would get full access, so the previous credentials stay valid';
    const remedy =
      'to revoke a token, replace it with a new one; to run without authentication, restart the dispatcher';
    throw new TrunklineError('CONFIG_INVALID', `${effect}: ${remedy}`);
  }
  const exposed = entrancesOf({ ...running, listen: keptListen(running.listen, next.listen) }).find(
    (kept) => !planned.some((other) => admitsAll(other, kept, isOpen(next))),
  );
  if (exposed === undefined) return;
  const lacksCurve = planned.some(({ address, curve }) => address === exposed.address && curve > exposed.curve);
  const pending = `the change of "${lacksCurve ? 'curve' : exposed.setting}" needs a restart`;
  const danger = `${exposed.address} would admit clients that neither the old nor the new configuration admits`;
  throw new TrunklineError(
    'CONFIG_INVALID',
    `the new access settings apply at once, but ${pending}, so ${danger}: restart the dispatcher instead`,
  );
}

const hasNew = <T>(before: readonly T[] = [], after: readonly T[] = []) =>
  after.some((entry) => !before.some((known) => isDeepStrictEqual(known, entry)));

/** Whether `next` may permit anything that `running` does not. */
function grantsMore(running: Configuration, next: Configuration): boolean {
  const allowedKeys = running.curve?.allowedKeys;
  if (allowedKeys !== undefined && hasNew(allowedKeys, next.curve?.allowedKeys)) return true;
  if (isOpen(running) || isOpen(next)) return !isOpen(running);
  if (hasNew(running.tokens, next.tokens)) return true;
  const [before, after] = [running.access, next.access];
  if (after === undefined) return false;
  if (after.roles.some((role) => !before?.roles.some((known) => known.name === role.name && isWithin(role, known))))
    return true;
  const lists = ['tokens', 'users', 'keys', 'certificates'] as const;
  const isNew = (name: 'anonymous' | 'jwt') =>
    after[name] !== undefined && !isDeepStrictEqual(before?.[name], after[name]);
  return lists.some((name) => hasNew<object>(before?.[name], after[name])) || isNew('anonymous') || isNew('jwt');
}

/** Whether everyone who can reach `kept` can also reach `planned`. */
function admitsAll(planned: Entrance, kept: Entrance, isUnauthenticated: boolean): boolean {
  const { reach } = planned;
  const isReached =
    reach === '*' || reach === kept.reach || kept.reach === 'ipc' || (kept.reach === 'loopback' && reach !== 'ipc');
  if (!isReached || planned.curve > kept.curve) return false;
  // Without credentials, the protocol and the origins decide whether a web page can connect.
  return !isUnauthenticated || (planned.protocol === kept.protocol && !hasNew(planned.origins, kept.origins));
}

function entrancesOf({ listen, http, amqp, curve }: Configuration): Entrance[] {
  const curveLevel = curve === undefined ? 0 : curve.allowedKeys === undefined ? 1 : 2;
  const port = (setting: 'http' | 'amqp', address: string | undefined): Entrance[] =>
    address === undefined
      ? []
      : [{ setting, address, protocol: setting, reach: reachOf(`tcp://${address}`), curve: 0, origins: [] }];
  return [
    ...listen.map(({ address, origins = [] }): Entrance => {
      const protocol = address.startsWith('ws') ? 'websocket' : 'zmtp';
      const level = protocol === 'zmtp' ? curveLevel : 0;
      return { setting: 'listen', address, protocol, reach: reachOf(address), curve: level, origins };
    }),
    ...port('http', http?.address),
    ...port('amqp', amqp?.address),
    ...port('amqp', amqp?.tls?.address),
  ];
}

function reachOf(text: string): string {
  const address = parseAddress(text, { listen: true });
  if (address.scheme === 'ipc') return 'ipc';
  if (isLoopback(address.host)) return 'loopback';
  return ['0.0.0.0', '::'].includes(address.host) ? '*' : address.host;
}
