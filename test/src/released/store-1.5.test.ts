// Needs its own process, like the tests of the stored fixtures.
import { testStoreOf } from './written-store.js';

await testStoreOf('1.5.0', 'store-4');
