/**
 * An entry of `sources`: an HTTP API or a WebSocket feed that services share. Exactly one of `http` and `websocket` is
 * set. docs/sources.md describes every key.
 */
export interface SourceInput {
  /** Base URL of an API to poll. */
  http?: string;
  /** URL of a feed. */
  websocket?: string;
  headers?: Record<string, string>;
  query?: Record<string, string>;
  timeout?: string;
  maxBody?: string | number;
  grace?: string;
  /** Maximum number of HTTP requests in a period, such as `"5000/1h"`. */
  budget?: string;
  burst?: number;
  concurrency?: number;
  maxUrls?: number;
  open?: unknown[];
  ready?: Record<string, unknown>;
  ping?: unknown;
  errors?: { when?: Record<string, unknown>; topic?: string; message: string };
  silence?: string;
  topicSilence?: string;
  sendEvery?: string;
  dialEvery?: string;
  topicsPerMessage?: number;
  topicsPerConnection?: number;
  maxConnections?: number;
}

/** The `source` of a service: what to request from an entry of `sources`, or a command to run. */
export interface ServiceSourceInput {
  /** Key of the entry in `sources`. */
  name?: string;
  path?: string;
  every?: string;
  each?: string;
  key?: string;
  body?: string;
  topic?: string;
  subscribe?: unknown;
  unsubscribe?: unknown;
  messages?: { when?: Record<string, unknown>; each?: string; topic: string; key?: string; body?: string };
  /** The program and its arguments. */
  command?: string[];
  env?: Record<string, string>;
  maxProcesses?: number;
}

export const sourceDefaults = {
  timeout: '10s',
  maxBody: '16MiB',
  grace: '30s',
  concurrency: 4,
  maxUrls: 10_000,
  silence: '30s',
  sendEvery: '250ms',
  dialEvery: '5s',
  topicsPerMessage: 100,
  topicsPerConnection: 1000,
  maxConnections: 4,
  maxProcesses: 100,
};

/** Matches `{name}`, or `{{name}}`, which is the escape for a literal `{name}`. */
export const TEMPLATE_FIELD = /\{\{(\$?[A-Za-z_][\w.-]*)\}\}|\{(\$?[A-Za-z_][\w.-]*)\}/g;
/** The keys of a service's `source` whose strings are templates. */
export const templateKeys: readonly string[] = ['path', 'topic', 'subscribe', 'unsubscribe', 'command'];

/** Escapes the fields in a text, so that a template reproduces the text literally. */
export const escapeFields = (text: string): string => text.replaceAll(TEMPLATE_FIELD, '{$&}');
