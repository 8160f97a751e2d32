import { test } from 'node:test';
import { LAST_RELEASE, requires } from '../../support/requirements.js';
import { runManual } from './programs.js';
import { LONG_RUNNERS } from './runners.js';

test(
  `the pages, sources and deployments in the manual of ${LAST_RELEASE} run on the current build`,
  { ...requires('git', 'git-history'), concurrency: 2 },
  (t) => runManual(t, LONG_RUNNERS),
);
