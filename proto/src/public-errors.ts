// The entry point `proto/errors`, which loads nothing but the errors.
export { type ErrorCode, isOutcomeUnknown, TrunklineError, type ValidationIssue } from './errors.js';
