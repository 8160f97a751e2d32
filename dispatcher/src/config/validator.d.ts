// `scripts/options/validator.mjs` compiles the schemas to this module.
import type { ValidateFunction } from 'ajv';

export const validate: ValidateFunction;
export const validateContract: ValidateFunction;
export const validateQueue: ValidateFunction;
