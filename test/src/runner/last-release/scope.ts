// Decides which test files of the last release check promised interfaces.

/** These check the repository, its tools or private modules, or inject bugs into the product. */
const NOT_PROMISED = [
  /^(bench|drill|fuzz|released|runner|sim|sources\/contract)\//,
  /^api\/reports\./,
  /^conformance\/(broken-drivers|runner)\./,
  /^docs\/(architecture|core-imports|fields|module-graph|protocol|site)\./,
  // The pytest suite runs directly, so that each of its tests has a result.
  /^python\/(checks|newest-python|released-guide)\./,
  /^python-sdk\/tests\/test_(session|wire)\./,
];

/** These import an internal constant or helper, but most of their tests check promised behavior. */
const MOSTLY_PROMISED = [
  /^(amqp-clients|monitoring|queues)\//,
  /^cli\/declared-call-results\./,
  /^cluster\/(admin|nats-failures)\./,
  /^(contract|dispatcher\/contracts)\//,
  /^dispatcher\/access\/(admin-queues|groups|limits|passwords|per-user|permissions|several-roles|user-limits)\./,
  /^dispatcher\/admin\/(failures|lists|service-health|views)\./,
  /^dispatcher\/amqp\/(channel|connection|broker\/(definitions|drain|expiry-and-dead-letters|policies|quorum|slow-start))\./,
  /^dispatcher\/(config\/(machine|placeholders|queues)|http\/api|memory\/(alarm|rings|streams)|queues\/(delays|read-cost)|streams\/params-schema)\./,
  /^dispatcher\/(commands\/keys|config\/production|streams\/declared-call-readers)\./,
  /^dispatcher\/(params|reload)\//,
  /^dispatcher\/providers\/(failover-after-state|failover-recovery|overload)\./,
  /^dispatcher\/waiting\//,
  /^(publisher\/declarations|subscriber\/logged-messages)\./,
  /^sources\/(feed-failures|polling|reloads|request-costs|requests|resumption|saved-results|snapshots|templates|time-templates|unsent-requests|websocket)\./,
];

const INTERNAL_IMPORT = /^import [^;]*'[^']*\/(dist|internal)[/']/m;

/**
 * The imports of shared harnesses do not count, because they only assemble the product that the tests then use.
 * @param name The path below `test/src`, or that of a Python test in the repository.
 * @param code The compiled file, which has no imports of types.
 */
export function isPromised(name: string, code: string): boolean {
  if (NOT_PROMISED.some((pattern) => pattern.test(name))) return false;
  return !INTERNAL_IMPORT.test(code) || MOSTLY_PROMISED.some((pattern) => pattern.test(name));
}
