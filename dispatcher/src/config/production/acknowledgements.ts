// The option `acknowledge`, with which a file accepts findings of `check --production`.
import { either, list, section } from '../../options/containers.js';
import type { In } from '../../options/option.js';
import { maxCode } from '../../options/units.js';
import { choice, integer, nonEmpty } from '../../options/values.js';

export type SubjectKind = 'role' | 'service' | 'listener';

/** What an acknowledgement of each finding can name. A finding without subjects concerns the whole file. */
export const findingSubjects = {
  'no-authentication': [],
  'open-nats': [],
  'literal-secret': [],
  unencrypted: ['listener'],
  'privileged-role': ['role'],
  'writing-role': ['role'],
  'any-user': ['service', 'role'],
  'endless-retries': ['service'],
  'shared-dead-letters': ['service'],
  'short-drain': ['service'],
  'single-home': [],
  'single-replica': [],
} as const satisfies Record<string, readonly SubjectKind[]>;

export type FindingName = keyof typeof findingSubjects;

/** Findings that safe defaults have settled. An entry for one is accepted, so that it does not stop a start. */
export const settledFindings = [
  'any-group',
  'claimable-role',
  'dropped-jobs',
  'large-params',
  'no-audit-file',
  'no-token-expiry',
  'unlimited-role',
] as const;

const findingNames = Object.keys(findingSubjects) as FindingName[];

const acknowledgement = section('', {
  finding: choice([...findingNames, ...settledFindings], 'Name of the finding.')
    .with({ title: `one of ${findingNames.join(', ')}` })
    .required(),
  role: nonEmpty('the name of a role', 'The role for which the finding is accepted.'),
  service: either(
    'the name or code of a service or queue',
    'The service or queue for which the finding is accepted, by its name, code or range.',
    integer(1, maxCode, ''),
    nonEmpty('a name or a range of codes', ''),
  ),
  listener: nonEmpty(
    '"http", "amqp", "nats" or an address in "listen"',
    'The listener for which the finding is accepted: `"http"`, `"amqp"`, `"nats"`, or an address in `listen`.',
  ),
  reason: nonEmpty('a string', 'Why the finding is acceptable, for the readers of the file.'),
}).having({
  check(given, at, report) {
    const fields = given as Record<string, unknown> | null;
    if (!Object.hasOwn(findingSubjects, String(fields?.finding))) return;
    const allowed: readonly SubjectKind[] = findingSubjects[fields!.finding as FindingName];
    const named = (['role', 'service', 'listener'] as const).filter((kind) => fields![kind] !== undefined);
    if (named.length === Math.min(1, allowed.length) && named.every((kind) => allowed.includes(kind))) return;
    const expected = allowed.length === 0 ? 'no role, service or listener' : `one "${allowed.join('" or one "')}"`;
    report(at, `an acknowledgement of "${fields!.finding}" names ${expected}`);
  },
});

export const acknowledgeOption = list(
  'a list such as [{"finding": "any-user", "service": "prices"}]',
  'The [findings of `check --production`](deployment.md#acknowledging-a-finding) that are accepted. Each entry has a `finding`, its `role`, `service` or `listener`, and optionally a `reason`.',
  acknowledgement,
);

export type Acknowledgement = In<typeof acknowledgement>;
