import { faults } from './faults.js';

await faults[process.argv[2]!]!.driver().serve();
