import { contract } from './contract.js';
import { memory, simulated, sqlite } from './implementations.js';

for (const implementation of [memory, simulated, sqlite]) contract(implementation);
