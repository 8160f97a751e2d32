import { RecentMap } from '../access/recent-map.js';
import { type Route, routeOf } from './clients/routes.js';
import { type StaticFile, staticFiles } from './static-files.js';

const HEALTH_PATHS: readonly string[] = ['/healthz', '/readyz'];
/** Bounds the parsed URLs that are kept: about 4,000 short ones. */
const URL_CHARACTERS = 512 * 1024;
const URL_OVERHEAD = 192;

/** What the URL of a request refers to. */
export interface Location {
  /** Undefined if the URL is malformed. */
  readonly url: URL | undefined;
  readonly fullPath: string;
  /** The path without the base path. */
  readonly path: string;
  readonly isInside: boolean;
  readonly isHealthCheck: boolean;
  readonly file: StaticFile | undefined;
  readonly route: Route | undefined;
}

function urlOf(target: string): URL | undefined {
  try {
    return new URL(target, 'http://trunkline');
  } catch {
    return undefined;
  }
}

/** Parses request URLs. Those of calls are kept, because parsing one takes longer than reading a retained value. */
export class Locations {
  private readonly calls = new RecentMap<Location>(URL_CHARACTERS, URL_OVERHEAD);

  constructor(private readonly basePath: string) {}

  find(target: string): Location {
    return this.calls.get(target) ?? this.parse(target);
  }

  private parse(target: string): Location {
    const url = urlOf(target);
    const fullPath = url?.pathname ?? '';
    const isInside = fullPath.startsWith(`${this.basePath}/`);
    const path = isInside ? fullPath.slice(this.basePath.length) : fullPath;
    const file = Object.hasOwn(staticFiles, path) ? staticFiles[path] : undefined;
    const route = url && routeOf(path, url);
    const location = { url, fullPath, path, isInside, isHealthCheck: HEALTH_PATHS.includes(path), file, route };
    if (route !== undefined && route.verb !== 'stream') this.calls.set(target, location);
    return location;
  }
}
