/** A JSON object from a configuration file whose fields have not been validated yet. */
export type Dictionary = Readonly<Record<string, unknown>>;
