import type { ASTNode } from '@marcbachmann/cel-js';
import { lengthCost } from './arithmetic.js';
import { countNodes, FilterCompileError, UnavailableName } from './environment.js';
import { binary, depthOf, type Evaluate, type Frame, iterable, type Scope, unary } from './evaluate.js';
import { functions, methods, textTests } from './functions.js';
import { Pattern } from './pattern.js';
import { PatternError } from './pattern-parser.js';
import { offsetInLiteral } from './source.js';
import { FAILED, failed, type Value } from './values.js';

/** Maximum nesting depth of macros such as `all` and `map` in a filter. */
export const MAX_NESTED_MACROS = 2;

/** Compiles the operands of a call. Passed as an argument to avoid an import cycle with `compile.ts`. */
type Compile = (node: ASTNode, scope: Scope) => Evaluate;

const present = (value: Value) => (value === FAILED ? FAILED : value !== undefined);

/** Compiles a function call such as `size(x)`, `has(x.y)` or `matches(x, "y")`. */
export function compileCall(node: Extract<ASTNode, { op: 'call' }>, scope: Scope, compile: Compile): Evaluate {
  const [name, args] = node.args;
  if ((name === 'has' || name === 'exists') && args.length === 1) {
    const value = compile(args[0]!, scope);
    return (frame) => present(value(frame));
  }
  if (name === 'matches' && args.length === 2) return matches(compile(args[0]!, scope), args[1]!);
  const apply = Object.hasOwn(functions, name) && args.length === 1 ? functions[name] : undefined;
  if (apply === undefined) throw new UnavailableName(`${name}()`, node.pos);
  return unary(compile(args[0]!, scope), apply);
}

/** Compiles a method or macro call such as `x.size()`, `x.startsWith(y)` or `x.all(y, …)`. */
export function compileMethod(node: Extract<ASTNode, { op: 'rcall' }>, scope: Scope, compile: Compile): Evaluate {
  const [name, receiver, args] = node.args;
  const [first, second, third] = args;
  if (args.length === 0 && Object.hasOwn(methods, name)) return unary(compile(receiver, scope), methods[name]!);
  if (args.length === 1) {
    if (name === 'matches') return matches(compile(receiver, scope), first!);
    const test = Object.hasOwn(textTests, name) ? textTests[name] : undefined;
    if (test !== undefined) return textTest(compile(receiver, scope), compile(first!, scope), test);
  }
  if (first?.op === 'id' && second !== undefined) {
    const inner = depthOf(scope) >= MAX_NESTED_MACROS ? undefined : [...scope, first.args];
    const macro = third === undefined ? macros[name] : name === 'map' ? filterAndMap : undefined;
    if (macro !== undefined && Object.hasOwn(macros, name)) {
      if (inner === undefined)
        throw new FilterCompileError(`macros may be nested at most ${MAX_NESTED_MACROS} deep`, node.pos);
      const parts = args.slice(1).map((arg) => compile(arg, inner));
      const cost = args.slice(1).reduce((sum, arg) => sum + countNodes(arg), 1);
      return comprehension(compile(receiver, scope), scope.length, cost, macro(parts[0]!, parts[1]));
    }
  }
  throw new UnavailableName(`.${name}()`, node.pos);
}

function matches(text: Evaluate, argument: ASTNode): Evaluate {
  if (argument.op !== 'value' || typeof argument.args !== 'string') {
    throw new FilterCompileError('the pattern of matches() must be a string literal', argument.pos);
  }
  let pattern: Pattern;
  try {
    pattern = new Pattern(argument.args);
  } catch (error) {
    if (error instanceof PatternError)
      throw new FilterCompileError(`pattern: ${error.message}`, offsetInLiteral(argument, error.offset));
    throw error;
  }
  return unary(text, (value, frame) => {
    if (typeof value !== 'string') return FAILED;
    // Count the worst-case cost of the regex match against the filter's step limit: every instruction runs for every
    // character.
    frame.spend(Math.floor((value.length * pattern.size) / 64));
    return pattern.test(value);
  });
}

function textTest(text: Evaluate, part: Evaluate, test: (text: string, part: string) => boolean): Evaluate {
  return binary(text, part, (a, b, frame) => {
    if (typeof a !== 'string' || typeof b !== 'string') return FAILED;
    // Count the worst-case cost of a substring search against the filter's step limit: every pair of characters is
    // compared.
    frame.spend(Math.floor((a.length * b.length) / 1024) + lengthCost(a.length));
    return test(a, b);
  });
}

/** The loop behind a CEL list macro such as `all` or `map`. Works like `reduce`, but can stop early. */
interface ElementLoop {
  start(): Value;
  /** Processes one element and returns the new state. The loop ends if `stop` returns true for that state. */
  step(state: Value, element: Value, frame: Frame): Value;
  stop(state: Value): boolean;
  end(state: Value): Value;
}

function comprehension(range: Evaluate, slot: number, cost: number, loop: ElementLoop): Evaluate {
  return (frame) => {
    const value = range(frame);
    if (failed(value)) return value;
    const elements = iterable(value);
    if (elements === undefined) return FAILED;
    let state = loop.start();
    for (const element of elements) {
      frame.spend(cost);
      frame.locals[slot] = element;
      state = loop.step(state, element, frame);
      if (loop.stop(state)) break;
    }
    frame.locals[slot] = undefined;
    return loop.end(state);
  };
}

const same = (state: Value) => state;

/**
 * Implements the CEL macros `all` and `exists`. An error on one element is ignored if another element decides the
 * result.
 */
function quantifier(start: boolean): (test: Evaluate) => ElementLoop {
  return (test) => ({
    start: () => start,
    step: (state, _element, frame) => {
      const value = test(frame);
      if (typeof value === 'boolean') return value === start ? state : value;
      return value === undefined && state !== FAILED ? undefined : FAILED;
    },
    stop: (state) => state === !start,
    end: same,
  });
}

function exactlyOne(test: Evaluate): ElementLoop {
  return {
    start: () => 0,
    step: (state, _element, frame) => {
      const value = test(frame);
      if (typeof value === 'boolean') return value ? (state as number) + 1 : state;
      return value === undefined ? undefined : FAILED;
    },
    stop: failed,
    end: (state) => (failed(state) ? state : state === 1),
  };
}

function collect(step: (list: Value[], element: Value, frame: Frame) => Value): ElementLoop {
  return {
    start: () => [],
    step: (state, element, frame) => step(state as Value[], element, frame),
    stop: failed,
    end: same,
  };
}

function filterElements(test: Evaluate): ElementLoop {
  return collect((list, element, frame) => {
    const value = test(frame);
    if (value === true) list.push(element);
    return typeof value === 'boolean' ? list : value === undefined ? undefined : FAILED;
  });
}

function mapElements(transform: Evaluate): ElementLoop {
  return collect((list, _element, frame) => {
    const value = transform(frame);
    if (failed(value)) return value;
    list.push(value);
    return list;
  });
}

function filterAndMap(test: Evaluate, transform: Evaluate | undefined): ElementLoop {
  const mapped = mapElements(transform!);
  return collect((list, element, frame) => {
    const value = test(frame);
    if (value === true) return mapped.step(list, element, frame);
    return value === false ? list : value === undefined ? undefined : FAILED;
  });
}

const macros: Readonly<Record<string, (part: Evaluate, transform: Evaluate | undefined) => ElementLoop>> = {
  all: quantifier(true),
  exists: quantifier(false),
  exists_one: exactlyOne,
  filter: filterElements,
  map: mapElements,
};
