// Chooses the alternative of a union that a value stands for, before anything is removed from it.
import { TrunklineError } from '@trunkline/proto';
import { identityOf, isContainer, type JsonObject, type Rule } from '../params/rule.js';
import { Validation } from '../params/validation.js';
import type { Branch, Shape } from './shape.js';

/**
 * Maximum nesting depth of the declared part of a body, which keeps a recursive schema within the call stack.
 * @limit Nesting of the declared part of a contract's body | {count} levels | The body does not fit.
 */
export const MAX_DEPTH = 512;

const MISMATCH = Number.POSITIVE_INFINITY;

const hasTag = (object: JsonObject, [name, { allowed }]: Branch['tags'][number]): boolean =>
  Object.hasOwn(object, name) && !isContainer(object[name]) && allowed!.values.has(identityOf(object[name]));

const contradicts = (object: JsonObject, { tags }: Branch): boolean =>
  tags.some((tag) => Object.hasOwn(object, tag[0]) && !hasTag(object, tag));

/** Makes the choices for one body. */
export class BranchChoice {
  /** Without these results, nested unions would take exponential time. */
  private losses: Map<Branch, Map<object, number>> | undefined = undefined;
  private validation: Validation | undefined = undefined;

  /** @param size The length of the body. */
  constructor(private readonly size: number) {}

  /**
   * Returns the only branch whose discriminator the value has. Otherwise, of the branches that it matches, returns the
   * one that declares most of it.
   */
  choose(branches: readonly Branch[], value: object, depth: number): Branch | undefined {
    const object = value as JsonObject;
    const candidates = branches.filter((branch) => !contradicts(object, branch));
    const [first] = candidates;
    if (candidates.length === 1 && first!.tags.length > 0 && first!.tags.every((tag) => hasTag(object, tag)))
      return first;
    const losses = candidates.map((branch) => this.lossIn(branch, value, depth));
    const least = Math.min(...losses);
    return least === MISMATCH ? undefined : candidates[losses.indexOf(least)];
  }

  /** Returns the number of fields and items that a branch would remove, or `MISMATCH`. */
  private lossIn(branch: Branch, value: object, depth: number): number {
    this.losses ??= new Map();
    const known = this.losses.get(branch) ?? this.losses.set(branch, new Map()).get(branch)!;
    if (!known.has(value)) known.set(value, depth > MAX_DEPTH ? MISMATCH : this.measure(branch, value, depth));
    return known.get(value)!;
  }

  private measure(branch: Branch, value: object, depth: number): number {
    const isList = Array.isArray(value);
    const isComplete = isList
      ? branch.rules.every(({ minItems = 0 }) => value.length >= minItems)
      : branch.required.every((name) => Object.hasOwn(value, name));
    if (!isComplete) return MISMATCH;
    let loss = 0;
    for (const [name, member] of branch.isOpen ? [] : Object.entries(value)) {
      const shape = isList ? branch.item(Number(name)) : branch.field(name);
      loss += shape === undefined ? 1 : this.lossOf(shape, member, depth + 1);
      if (loss === MISMATCH) break;
    }
    return loss;
  }

  private lossOf(shape: Shape, value: unknown, depth: number): number {
    if (value === null) return shape.allowsNull ? 0 : MISMATCH;
    if (!isContainer(value))
      return shape.scalar.some((rules) => rules.every((rule) => this.matches(rule, value))) ? 0 : MISMATCH;
    const branches = Array.isArray(value) ? shape.array : shape.object;
    return Math.min(...branches.map((branch) => this.lossIn(branch, value, depth)));
  }

  private matches(rule: Rule, value: unknown): boolean {
    this.validation ??= new Validation({ size: this.size, ignoresFormats: true });
    // `JSON.parse` has rounded a large integer, which is still an integer.
    const isLarge = Number.isInteger(value) && !Number.isSafeInteger(value);
    try {
      return this.validation.check(rule, isLarge ? BigInt(value as number) : value) === undefined;
    } catch (error) {
      if (!(error instanceof TrunklineError)) throw error;
      throw new TrunklineError('BODY_INVALID', 'the body is too long to be matched with the alternatives of a union');
    }
  }
}
