import type { Case } from '../scene.js';
import { answerCases } from './answers.js';
import { consumerCases } from './consumer.js';
import { providerCases } from './provider.js';
import { publisherCases } from './publisher.js';
import { pushCases } from './push.js';
import { resumeCases } from './resume.js';
import { sessionCases } from './session.js';
import { subscriberCases } from './subscriber.js';
import { removalCases, tableCases } from './tables.js';

const profiles = {
  session: sessionCases,
  subscriber: [...subscriberCases, ...resumeCases, ...answerCases, ...removalCases],
  table: tableCases,
  provider: providerCases,
  publisher: publisherCases,
  push: pushCases,
  consumer: consumerCases,
};

/** All cases. Each name starts with the case's profile, as in `provider: answers PROBE`. */
export const cases: readonly Case[] = Object.entries(profiles).flatMap(([profile, list]) =>
  list.map((one) => ({ ...one, name: `${profile}: ${one.name}` })),
);
