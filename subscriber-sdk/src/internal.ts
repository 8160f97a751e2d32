// The parts of the SDK that the command line uses.
export { purgeInSteps } from './consumers/purge.js';
export { redriveInSteps } from './consumers/redrive.js';
