import { partitions, testPartitions } from './partitions.js';

testPartitions(partitions);
