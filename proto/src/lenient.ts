/**
 * Options as a function accepts them: under `exactOptionalPropertyTypes`, an optional field at any depth may also be
 * undefined. The option types themselves exclude undefined, so that programs can read them and pass them on.
 */
export type Lenient<Options> = {
  [Name in keyof Options]: Nested<Options[Name]> | (undefined extends Options[Name] ? undefined : never);
};

/** Functions and objects with methods, such as a logger or a signal, are values and not further options. */
type Nested<Value> = Value extends readonly unknown[]
  ? Lenient<Value>
  : Value extends Callable
    ? Value
    : Value extends object
      ? true extends { [Name in keyof Value]: Value[Name] extends Callable ? true : false }[keyof Value]
        ? Value
        : Lenient<Value>
      : Value;

type Callable = (...args: never[]) => unknown;
