// The module of a source: hooks that each replace one stage of the pipeline.
import { isObject } from '../../options/json.js';
import type { SourceHooks, SourceModuleContext, SourceRequest } from '../module.js';
import type { ModuleDefinition } from '../module-code.js';
import { Document, encodePart, parseDocument } from './document.js';
import { ModuleInstance } from './modules/instance.js';
import type { Item } from './selector.js';
import { excerptOf, type SourceContext, SourceError } from './source.js';

const NO_HOOKS: SourceHooks = {};

/** What the source provides to its module. */
interface ModuleHost {
  readonly module: ModuleDefinition;
  readonly given: SourceModuleContext;
  /** Limits the time that the module has to start. */
  inTime<T>(start: () => Promise<T>): Promise<T>;
  /** Receives a failure outside any hook, such as an unhandled rejection. */
  failed(problem: string): void;
}

/** Calls the hooks of a module. Every method throws a SourceError if its hook fails. */
export class Hooks {
  private instance: ModuleInstance | undefined = undefined;
  private starting: Promise<unknown> | undefined = undefined;

  /** @param host Undefined if there is no module. Otherwise `start` must follow. */
  constructor(
    private readonly context: SourceContext,
    private readonly host?: ModuleHost,
  ) {}

  private get hooks(): SourceHooks {
    return this.instance?.hooks ?? NO_HOOKS;
  }

  async start(): Promise<this> {
    const host = this.host!;
    const instance = new ModuleInstance(host.given, (error) => host.failed(this.failure('the module', error).message));
    await host.inTime(() =>
      instance.start(host.module).catch((error) => Promise.reject(this.failure('the module', error))),
    );
    this.instance = instance;
    return this;
  }

  has(name: keyof SourceHooks): boolean {
    return this.hooks[name] !== undefined;
  }

  /** Calls the module's function again if its instance has failed. */
  async request(request: SourceRequest): Promise<SourceRequest> {
    if (this.instance?.fault !== undefined) {
      this.starting ??= this.start().finally(() => {
        this.starting = undefined;
      });
      await this.starting;
    }
    if (this.hooks.request === undefined) return request;
    try {
      const changed = { ...request, ...(await this.instance!.run(() => this.hooks.request!(request))) };
      if (!URL.canParse(changed.url)) throw new Error('the URL is invalid');
      return changed;
    } catch (error) {
      throw this.failure('the hook "request"', error);
    }
  }

  /** Returns undefined if the bytes are not JSON, and null if the hook `decode` skips them. */
  decode(bytes: Uint8Array, info: Parameters<NonNullable<SourceHooks['decode']>>[1]): Document | undefined | null {
    if (this.hooks.decode === undefined) return parseDocument(bytes);
    const value = this.call('decode', () => this.hooks.decode!(bytes, info));
    if (value instanceof Uint8Array) return parseDocument(value);
    return value === undefined ? null : new Document(this.encode('decode', value), value);
  }

  subscribe(change: Parameters<NonNullable<SourceHooks['subscribe']>>[0]): unknown[] {
    return [this.call('subscribe', () => this.hooks.subscribe!(change)) ?? []].flat();
  }

  /** Returns undefined if the hook returns nothing, which for a poll is not the same as an empty list. */
  message({ value }: Document): Item[] | undefined {
    const items = this.call('message', () => this.hooks.message!(value as never)) ?? undefined;
    if (items === undefined) return undefined;
    return [items].flat().map((item) => {
      if (!isObject(item)) throw this.failure('the hook "message"', new Error('an item must be an object'));
      const { topic, key = '', body, removed } = item;
      const text = removed ? undefined : this.encode('message', body);
      const name = topic === undefined ? undefined : String(topic);
      return { topic: name, key: String(key), body: text, ...(removed === false && { isRow: true }) };
    });
  }

  private encode(name: string, value: unknown): string {
    const text = encodePart(value);
    if (text === undefined) throw this.failure(`the hook "${name}"`, new Error('the value cannot be encoded as JSON'));
    return text;
  }

  private call<T>(name: string, hook: () => T): T {
    const instance = this.instance!;
    if (instance.fault !== undefined) throw this.failure('the module', instance.fault.error);
    try {
      const result = instance.run(hook);
      if (!(result instanceof Promise)) return result;
      result.catch(() => {});
      throw new Error('it must not be async, because messages keep their order');
    } catch (error) {
      throw this.failure(`the hook "${name}"`, error);
    }
  }

  private failure(what: string, error: unknown): SourceError {
    const text = error instanceof Error ? error.message : typeof error === 'string' ? error : 'no message';
    const message = `${what} failed: ${excerptOf(this.context.redact(text))}`;
    return Object.assign(new SourceError(message), { cause: error });
  }
}
