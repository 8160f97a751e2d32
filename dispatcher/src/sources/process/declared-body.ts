// Applies the body that a contract declares to the values of a source, after they have been selected.
import type { TrunklineError } from '@trunkline/proto';
import { Boundary, orMisfit } from '../../bodies/boundary.js';

/** Starts a body that is plain text. JSON cannot start with this character. */
export const TEXT = '\0';

type Declaring = { readonly contractBody?: object | false };

const bodies = new WeakMap<object, DeclaredBody>();

export class DeclaredBody {
  /** The streams of a topic receive the same message in turn. */
  private latest: readonly [string, string | TrunklineError] | undefined = undefined;
  readonly boundary: Boundary;
  /** The path of the first field that has been removed, until an outlet has logged it. */
  removed: string | undefined = undefined;

  private constructor(schema: object | false) {
    this.boundary = new Boundary(schema, (path) => {
      this.removed = path;
    });
  }

  /** Returns undefined if no contract declares the body of the service. */
  static of(service: Declaring): DeclaredBody | undefined {
    const { contractBody } = service;
    if (contractBody === undefined) return undefined;
    return bodies.getOrInsertComputed(service, () => new DeclaredBody(contractBody));
  }

  /** Returns a value without its undeclared fields, or the reason why it does not fit. */
  apply(key: string, value: string): string | TrunklineError {
    if (this.latest?.[0] !== value) this.latest = [value, orMisfit(() => this.remove(key, value))];
    return this.latest[1];
  }

  /** Returns undefined if a value does not fit. */
  itemsOf(values: ReadonlyMap<string, string>): { key: string; body: string }[] | undefined {
    const items = Array.from(values, ([key, value]) => ({ key, body: this.apply(key, value) }));
    return items.every((item): item is { key: string; body: string } => typeof item.body === 'string')
      ? items
      : undefined;
  }

  private remove(key: string, value: string): string {
    const isText = value[0] === TEXT;
    // The readers of a contract always parse JSON.
    if (isText && this.boundary.isText) return JSON.stringify(value.slice(1));
    const body = this.boundary.text(isText ? value.slice(1) : value, key === '' ? 'content' : 'required');
    return isText || body === '' ? TEXT + body : body;
  }
}

/** Whether output without a selection is plain text even if it looks like JSON, because the contract declares a string. */
export const declaresText = (service: Declaring): boolean => DeclaredBody.of(service)?.boundary.isText === true;
