import { test } from 'node:test';
import { LAST_RELEASE, requires } from '../../support/requirements.js';
import { runManual } from './programs.js';
import { SHORT_RUNNERS } from './runners.js';

test(
  `the README, guides, template and examples of ${LAST_RELEASE} run on the current build`,
  { ...requires('git', 'git-history'), concurrency: 2 },
  (t) => runManual(t, SHORT_RUNNERS),
);
