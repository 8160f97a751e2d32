// Property tests import fast-check from here, so that they all use one seed.
import * as fc from 'fast-check';

const seed = Number(process.env.PROPERTY_SEED || 1);
if (!Number.isSafeInteger(seed)) throw new Error(`PROPERTY_SEED must be an integer, not ${process.env.PROPERTY_SEED}`);
fc.configureGlobal({ seed });

export default fc;
