import { testRevocations } from './revocation.js';

testRevocations('long');
