import type { Backoff } from '../../options/backoff.js';
import type { Dictionary, Path } from '../../options/json.js';
import type { Table, ValueOf } from '../../options/option.js';
import type { Problems, TemplateCheck } from '../template-check.js';

/**
 * The configuration of one kind of source. The checks also run on files with schema violations, so they must tolerate
 * values of the wrong type. Two kinds may share an option only by sharing its declaration.
 */
export interface SourceKind {
  /** Also the key that selects the kind, in an entry of `sources` or else in the `source` of a service. */
  readonly name: string;
  /** The plural that error messages use. */
  readonly title: string;
  /** The entry in `sources`. A kind without one is configured by each service alone. */
  readonly source?: {
    readonly options: Table;
    check?(problems: Problems, at: Path, given: Dictionary): void;
    /** Turns the converted options into the plain data that the sources process receives. */
    build(values: never): { readonly kind: string };
    /** Returns the texts in the converted options that must not appear in logs. */
    credentials?(values: never): string[];
  };
  /** The `source` of a service. */
  readonly service: {
    readonly options: Table;
    /** @param source The entry in `sources` that the service names. */
    check?(problems: Problems, at: Path, given: Dictionary, templates: TemplateCheck, source: Dictionary): void;
    /** Whether the responses have keys, given the options as they are written. */
    hasKeys?(given: Dictionary): boolean;
  };
}

/** The options whose change makes the dispatcher discard a stream's snapshot, which the source must then send again. */
export interface Retention {
  readonly keep: unknown;
  readonly maxKept: unknown;
}

/** A service of one kind as the sources process receives it. */
export type ServiceOf<Kind extends SourceKind> = Kind extends SourceKind
  ? ValueOf<Kind['service']['options']> & {
      readonly kind: Kind['name'];
      readonly code: number;
      /** The service's `retry`, if the file sets it. */
      readonly retry?: Backoff | false;
      /** Set for a service with `once` and `cache`. */
      readonly isCached?: true;
      readonly perUser?: true;
      /** The JSON Schema of the body that a contract declares, or false if it declares that there is none. */
      readonly contractBody?: object | false;
      /** The `loadWait` of a running command, in ms, unless it is the default. Another feed has it only if it is 0. */
      readonly loadWait?: number;
    } & (Kind extends {
        readonly source: object;
      }
        ? { readonly source: string; readonly retention: Retention }
        : { readonly name: string; readonly directory: string; readonly retention?: Retention })
  : never;
