// Needs its own process, like the tests of the stored fixtures.
import { testStoreOf } from './written-store.js';

await testStoreOf('2.0.0', 'store-5');
