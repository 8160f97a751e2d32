import { contract } from './contract.js';
import { memory, simulated, sqlite } from './implementations.js';

contract(memory);
contract(simulated);
// Each opening starts a thread, so most runs of the model are left to `contract.long.ts`.
contract(sqlite, 8);
