import { writeJson } from '@trunkline/proto/internal';
import { DEFAULT_MAX_PAGES, type HttpServiceDefinition, type HttpSourceDefinition } from '../../kinds/http.js';
import type { Hooks } from '../hooks.js';
import type { Client } from '../network/client.js';
import type { Fetcher, Page, Pass } from '../poll/fetcher.js';
import type { Target } from '../poll/poll.js';
import { addressOf } from './address.js';
import type { HttpPage } from './page-list.js';
import { pagingOf } from './paging.js';
import { HttpPass } from './pass.js';

/** Every poll refers to its scope, so they share one string. */
const scopes = new WeakMap<HttpSourceDefinition, string>();

/** The options of `oauth` that are part of a scope. Adding one makes the results unreadable that were saved with it. */
const SCOPED_OAUTH = ['url', 'form', 'json', 'headers', 'refreshTokenLifetime', 'jwt', 'token', 'expiresIn', 'send'];

function scopeOf(definition: HttpSourceDefinition, oauthOptions: readonly string[]): string {
  const { url, headers, query, oauth, options, tls, module, errors } = definition;
  const login = oauth && Object.fromEntries(Object.entries(oauth).filter(([name]) => oauthOptions.includes(name)));
  return writeJson([url, Object.entries(headers).sort(), query, login, options, tls?.cert, module?.version, errors])!;
}

/** Fetches the results of polls from an HTTP API. All polls share one instance of the module. */
export class HttpFetcher implements Fetcher<HttpServiceDefinition> {
  readonly limitedBy = '"budget" and "concurrency"';
  readonly context;
  readonly statistics;
  readonly queue;
  hooks: Hooks | undefined = undefined;
  private loading: Promise<Hooks> | undefined = undefined;

  constructor(readonly client: Client<HttpSourceDefinition>) {
    this.context = client.context;
    this.statistics = client.statistics;
    this.queue = client.queue;
  }

  get limits(): HttpSourceDefinition {
    return this.client.definition;
  }

  get scope(): string {
    return scopes.getOrInsertComputed(this.client.definition, (definition) => scopeOf(definition, SCOPED_OAUTH));
  }

  get formerScope(): string | undefined {
    const { definition } = this.client;
    return definition.oauth?.refusalWait === undefined
      ? undefined
      : scopeOf(definition, [...SCOPED_OAUTH, 'refusalWait']);
  }

  identify(target: Target<HttpServiceDefinition>, key: string | undefined): string {
    const { definition } = this.client;
    // The address of a single key is checked too, so that no key can make the request of its batch fail.
    if (key !== undefined) addressOf(definition, target, { $keys: [key] });
    const { url, body } = addressOf(definition, target, { $keys: ['key'] });
    // A response is decoded once for all streams of its poll, so they must agree on what it means.
    const { emptyBody, errors } = target.service;
    return writeJson([url, body, ...(emptyBody === 'empty' ? ['empty'] : []), ...(errors?.length ? [errors] : [])])!;
  }

  pagingOf(service: HttpServiceDefinition): string | undefined {
    const paging = pagingOf(service);
    // The flag is part of the names under which results are saved.
    const hasDefaults = service.next === undefined && service.maxPages === DEFAULT_MAX_PAGES;
    return paging === 'none' ? undefined : writeJson([paging, hasDefaults]);
  }

  begin(target: Target<HttpServiceDefinition>, previous: readonly Page[], $keys: readonly string[] | undefined): Pass {
    return new HttpPass(this, target, previous as HttpPage[], { $now: Date.now(), ...($keys && { $keys }) });
  }

  /** @throws SourceError */
  async loadHooks(): Promise<Hooks> {
    this.loading ??= this.client.hooks().catch((error) => {
      this.loading = undefined;
      throw error;
    });
    this.hooks = await this.loading;
    return this.hooks;
  }
}
