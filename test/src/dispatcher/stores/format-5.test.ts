import { testFormat } from './format.js';

// Needs its own process, because the stored publishers were the first ones of theirs.
testFormat('store-5');
