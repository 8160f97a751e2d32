import { fuzzAmqp } from './amqp.js';
import { fuzzBatch } from './batch.js';
import { fuzzConfiguration } from './configuration.js';
import { fuzzHeader } from './header.js';
import { fuzzPayload } from './payload.js';
import { fuzzToken } from './token.js';

export const fuzzers: Record<string, (random: () => number, rounds: number) => Promise<void> | void> = {
  header: fuzzHeader,
  batch: fuzzBatch,
  payload: fuzzPayload,
  configuration: fuzzConfiguration,
  token: fuzzToken,
  amqp: fuzzAmqp,
};
