import { testFormat } from './format.js';

testFormat('store-4');
