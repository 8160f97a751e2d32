// With NODE_EXTRA_CA_CERTS, Node.js parses all root certificates at startup, which triples its startup time. The tests
// start thousands of processes that use only the loopback interface, so the runner hides the variable from them.
const HIDDEN = 'TRUNKLINE_TEST_EXTRA_CA_CERTS';

/** Returns the environment of the tests. */
export function hideExtraCertificates({ NODE_EXTRA_CA_CERTS: file, ...env }: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return file === undefined ? env : { ...env, [HIDDEN]: file };
}

/** Returns the environment for a command that may connect to a package registry. */
export function registryEnvironment(): NodeJS.ProcessEnv {
  // `npm run -s` passes its log level on, which would hide the errors of a nested npm.
  return { NODE_EXTRA_CA_CERTS: process.env[HIDDEN], ...process.env, npm_config_loglevel: undefined };
}
