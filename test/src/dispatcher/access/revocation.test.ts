import { testRevocations } from './revocation.js';

testRevocations('short');
