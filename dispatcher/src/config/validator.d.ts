import type { ValidateFunction } from 'ajv';

/** Validates a document against the configuration schema. `scripts/config-validator.mjs` generates the code. */
export const validate: ValidateFunction;
