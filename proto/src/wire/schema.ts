// Browser bundlers replace this file with `small-codec.ts`, through the `browser` field of package.json.
export { trunkline } from '../generated/schema.js';
