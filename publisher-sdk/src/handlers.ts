// The parts of the handling of subscriptions that contracts share with the SDK.
export { reportError } from './provider.js';
export { retryUnlessRefused } from './retried-failure.js';
export { valuesOf } from './returned-values.js';
