import type { Case } from '../scene.js';
import { consumerCases } from './consumer.js';
import { providerCases } from './provider.js';
import { publisherCases } from './publisher.js';
import { resumeCases } from './resume.js';
import { sessionCases } from './session.js';
import { subscriberCases } from './subscriber.js';

const profiles = {
  session: sessionCases,
  subscriber: [...subscriberCases, ...resumeCases],
  provider: providerCases,
  publisher: publisherCases,
  consumer: consumerCases,
};

/** All cases. Each name starts with the case's profile, as in `provider: answers PROBE`. */
export const cases: readonly Case[] = Object.entries(profiles).flatMap(([profile, list]) =>
  list.map((one) => ({ ...one, name: `${profile}: ${one.name}` })),
);
