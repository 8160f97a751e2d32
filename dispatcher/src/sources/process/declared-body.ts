// Applies the body that a contract declares to the values of a source, after they have been selected.
import { TrunklineError } from '@trunkline/proto';
import { Boundary, orMisfit } from '../../bodies/boundary.js';

/** Starts a body that is plain text. JSON cannot start with this character. */
export const TEXT = '\0';

const bodies = new WeakMap<object, DeclaredBody>();

export class DeclaredBody {
  /** The streams of a topic receive the same message in turn. */
  private latest: readonly [string, string | TrunklineError] | undefined = undefined;
  private readonly boundary: Boundary;
  /** The path of the first field that has been removed, until an outlet has logged it. */
  removed: string | undefined = undefined;

  private constructor(schema: object | false) {
    this.boundary = new Boundary(schema, (path) => {
      this.removed = path;
    });
  }

  /** Returns undefined if no contract declares the body of the service. */
  static of(service: { readonly contractBody?: object | false }): DeclaredBody | undefined {
    if (service.contractBody === undefined) return undefined;
    if (!bodies.has(service)) bodies.set(service, new DeclaredBody(service.contractBody));
    return bodies.get(service);
  }

  /** Returns a value without its undeclared fields, or the reason why it does not fit. */
  apply(key: string, value: string): string | TrunklineError {
    if (this.latest?.[0] !== value) this.latest = [value, orMisfit(() => this.remove(key, value))];
    return this.latest[1];
  }

  /** Returns undefined if a value does not fit. */
  itemsOf(values: ReadonlyMap<string, string>): { key: string; body: string }[] | undefined {
    const items: { key: string; body: string }[] = [];
    for (const [key, value] of values) {
      const body = this.apply(key, value);
      if (body instanceof TrunklineError) return undefined;
      items.push({ key, body });
    }
    return items;
  }

  private remove(key: string, value: string): string {
    const isText = value[0] === TEXT;
    // The readers of a contract always parse JSON.
    if (isText && this.boundary.allowsText) return JSON.stringify(value.slice(1));
    const body = this.boundary.text(isText ? value.slice(1) : value, key === '' ? 'content' : 'required');
    return isText || body === '' ? TEXT + body : body;
  }
}
