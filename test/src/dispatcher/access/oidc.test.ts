import { test } from 'node:test';
import { requires } from '../../support/requirements.js';
import { runOidcScenario } from './oidc-scenario.js';

test(
  'a subscriber with 2-second tokens loses nothing through expiry, key rotation and an outage',
  requires('oidc-provider'),
  (t) => runOidcScenario(t, 2),
);
