import { canonicalJson } from '../canonical-json.js';

/** The parts of a JSON Schema that the form uses. */
export interface Schema {
  readonly type?: string | readonly string[];
  readonly description?: string;
  readonly enum?: readonly unknown[];
  readonly default?: unknown;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
}

/** The text of each field. Without a schema, the only field has the name `WHOLE` and holds all params as JSON. */
export type Entered = ReadonlyMap<string, string>;
const WHOLE = '';

const choicesOf = (field: Schema) =>
  (field.enum ?? (field.type === 'boolean' ? [true, false] : undefined))?.map((value) => JSON.stringify(value));
const isText = (field: Schema) => field.enum === undefined && [field.type ?? 'string'].flat()[0] === 'string';

/** Returns the text of a field. A required choice starts at its first value. */
function textOf(schema: Schema, name: string, entered: Entered): string {
  const initial = schema.required?.includes(name) ? choicesOf(schema.properties![name]!)?.[0] : undefined;
  return entered.get(name) ?? initial ?? '';
}

/**
 * Returns the entered params as canonical JSON, or an empty string if there are none.
 * @throws Error if a field that needs JSON has none.
 */
export function enteredParams(schema: Schema | undefined, entered: Entered): string {
  if (schema?.properties === undefined) return canonicalJson(entered.get(WHOLE) ?? '', 'params');
  const members = Object.entries(schema.properties).flatMap(([name, field]) => {
    const text = textOf(schema, name, entered);
    const json = text !== '' && isText(field) ? JSON.stringify(text) : canonicalJson(text, name);
    return json === '' ? [] : [`${JSON.stringify(name)}:${json}`];
  });
  return canonicalJson(`{${members.join()}}`, 'params');
}

interface ParamsFormProps {
  readonly schema: Schema | undefined;
  readonly entered: Entered;
  readonly onChange: (entered: Entered) => void;
}

/** One input for each property of a service's params schema. */
export function ParamsForm({ schema, entered, onChange }: ParamsFormProps) {
  const set = (name: string) => (event: { currentTarget: { value: string } }) =>
    onChange(new Map(entered).set(name, event.currentTarget.value));
  if (schema?.properties === undefined) {
    return (
      <label class="field">
        Params, as JSON (optional)
        <textarea
          name="params"
          rows={3}
          spellcheck={false}
          placeholder={'{"symbol": "ACME"}'}
          value={entered.get(WHOLE) ?? ''}
          onInput={set(WHOLE)}
        />
      </label>
    );
  }
  return (
    <>
      {Object.entries(schema.properties).map(([name, field]) => {
        const required = schema.required?.includes(name) === true;
        const common = { name: `params.${name}`, required, value: textOf(schema, name, entered), onInput: set(name) };
        const fallback = field.default === undefined ? '' : `default: ${JSON.stringify(field.default)}`;
        const choices = choicesOf(field);
        return (
          <div class="field" key={name}>
            <label for={common.name}>
              {name}{' '}
              <span class="quiet">{[field.type, !required && 'optional'].flat().filter(Boolean).join(', ')}</span>
            </label>
            {choices === undefined ? (
              <input {...common} id={common.name} spellcheck={false} placeholder={fallback} />
            ) : (
              <select {...common} id={common.name}>
                {!required && <option value="">{fallback}</option>}
                {choices.map((choice) => (
                  <option key={choice} value={choice}>
                    {choice.replace(/^"(.*)"$/, '$1')}
                  </option>
                ))}
              </select>
            )}
            {field.description !== undefined && <span class="quiet">{field.description}</span>}
          </div>
        );
      })}
    </>
  );
}
