import { partitions, testPartitions } from './partitions.js';

testPartitions(partitions.slice(0, 1));
