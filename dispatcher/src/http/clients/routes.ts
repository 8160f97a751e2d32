import { Options, type Verb } from './options.js';

export const CLIENT_PATHS = [
  '/services/{service}/stream',
  '/services/{service}/value',
  '/services/{service}/request',
  '/services/{service}/publish',
  '/queues/{queue}',
] as const;

/** A parsed URL for plain HTTP clients. Calls with the same URL can share one instance. */
export class Route {
  private parsed: Options | undefined = undefined;
  readonly query: URLSearchParams;

  /** @param target The code or name of the service or queue, percent-encoded. */
  constructor(
    readonly verb: Verb,
    readonly target: string,
    private readonly url: URL,
  ) {
    this.query = url.searchParams;
  }

  /** @throws TrunklineError OPTION_INVALID or PARAMS_INVALID */
  get options(): Options {
    this.parsed ??= new Options(this.verb, this.query, this.url.search);
    return this.parsed;
  }
}

/** Returns the route of a path for plain HTTP clients, or undefined for any other path. */
export function routeOf(path: string, url: URL): Route | undefined {
  const [, service, action, queue] =
    /^\/(?:services\/([^/]+)\/(stream|value|request|publish)|queues\/([^/]+))$/.exec(path) ?? [];
  const target = service ?? queue;
  const verb = action === 'publish' ? 'push' : (action ?? 'publish');
  return target === undefined ? undefined : new Route(verb as Verb, target, url);
}
