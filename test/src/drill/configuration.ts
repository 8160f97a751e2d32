import { NATS_AUTHORIZATION, withLogin } from '../support/nats-server.js';
import { SECRET } from '../support/shared-secret.js';
import { BASE_PATH, PORTS, TOKEN } from './app/settings.js';
import { CENTRALS, CROWD, type Deployment, NATS_FRONTEND, NATS_SERVERS, RANGE_EDGE } from './deployments.js';
import { dnsName } from './platform.js';
import { dailySourceAt } from './workloads/daily.js';
import { returnHandlers } from './workloads/delayed.js';
import { workloadsOf } from './workloads/index.js';
import { sourcesAt } from './workloads/sources.js';

export const MEMORY_LIMIT_MIB = 256;

type IpOf = (machine: string) => string;

interface Edition {
  /** The number of reloads. */
  readonly revision: number;
  /** Whether the file lacks every `authorize`. */
  readonly isOutdated: boolean;
}

const isProtected = ({ authorize, perUser }: Record<string, unknown>) => authorize !== undefined || perUser === true;

const natsUrl = (host: string): string => withLogin(`nats://${host}:4222`);

/**
 * Returns a dispatcher's file. Its timings are the defaults, except for the shutdown of nodes, which follows `deploy/cluster`.
 */
export function dispatcherFile(
  name: string,
  { areas, only, home, hasPlatform }: Deployment,
  ip: IpOf,
  { revision, isOutdated }: Edition,
): string {
  const current = workloadsOf(areas, only).flatMap((each) => each.services(ip('plant'), revision));
  const services: typeof current = isOutdated ? current.map((each) => ({ ...each, authorize: undefined })) : current;
  const address = (machine: string) => `tcp://${ip(machine)}:${PORTS.sdk}`;
  const relays = CENTRALS.map((central) => ({ address: address(central), kind: 'dispatcher', token: TOKEN }));
  const relayable = services.filter(({ serves }) => serves !== 'commands');
  const inherits = new Set(workloadsOf(['kinds']).flatMap((each) => each.services('', 0).map(({ code }) => code)));
  const relayed = relayable.map(({ source: _source, serves: _serves, push, ...service }) => ({
    ...(inherits.has(service.code) ? { code: service.code, name: service.name } : service),
    providers: push ? relays.slice(0, 1) : relays,
  }));
  // With `linger`, a reader resumes the stream that it has left, as if another one had kept it open.
  // Only the edge can move a stream to a provider at the other central dispatcher.
  const range = [{ code: '1000-1999', providers: relays, keep: 'last', linger: '30s', failoverAfter: '1s' }];
  const atEdge = { edge: relayed, [RANGE_EDGE]: range }[name];
  const entries: Record<string, unknown>[] = [...(atEdge ?? services), { code: 2000 + revision }];
  const nats = NATS_SERVERS.map((server) => natsUrl(ip(server)));
  const routes = hasPlatform
    ? { address: `tcp://${dnsName(name)}:${PORTS.sdk}`, nats: [natsUrl(dnsName(NATS_FRONTEND))], replicas: 3 }
    : { address: address(name), nats };
  const http = `${ip(name)}:${PORTS.http}`;
  return JSON.stringify({
    listen: [address(name)],
    http: home ? { address: http, basePath: BASE_PATH } : http,
    ...(home && { trustedProxies: [ip(CROWD), ...(hasPlatform ? [ip('clients')] : [])] }),
    ...(hasPlatform && { shutdownDelay: '5s' }),
    dataDirectory: `${name}-data`,
    memory: { limit: `${MEMORY_LIMIT_MIB}MiB` },
    modules: { returnHandlers },
    token: TOKEN,
    tokens: [TOKEN],
    access: {
      jwt: { secret: SECRET, roles: ['application', 'operator', 'even'] },
      roles: {
        application: { subscribe: 'all', provide: 'all', publish: 'all', consume: 'all', groups: 'all' },
        operator: { admin: ['view', 'queues'] },
        even: { subscribe: [1002, 2000 + revision], filter: 'tag == "even"' },
      },
    },
    // Each revision changes every live service and a role, and replaces a service.
    defaults: { limits: { maxStreams: 10_000 + revision } },
    services: entries,
    // With an authorizer in the file, every other service must be declared public.
    ...(entries.some(isProtected) && {
      acknowledge: entries
        .filter((each) => !isProtected(each))
        .map(({ code }) => ({ finding: 'any-user', service: `${code}` })),
    }),
    ...(atEdge === undefined && {
      sources: { ...sourcesAt(ip('upstream')), daily: dailySourceAt(ip('upstream')) },
    }),
    ...(areas.includes('queues') && { amqp: { address: `${ip(name)}:${PORTS.amqp}` } }),
    ...(home && { cluster: { name: 'drill', node: name, ...routes, home } }),
  });
}

export const natsFile = (name: string, { hasPlatform = false }: Deployment, ip: IpOf): string => `
server_name: ${name}
listen: "${ip(name)}:4222"
${NATS_AUTHORIZATION}
jetstream { store_dir: "${name}-data", sync_interval: always }
cluster {
  name: drill
  listen: "${ip(name)}:6222"
  no_advertise: ${hasPlatform}
  routes: [${NATS_SERVERS.map((peer) => `"nats://${ip(peer)}:6222"`)}]
}
http: "${ip(name)}:8222"
`;
