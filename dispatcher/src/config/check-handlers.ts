import { execFile } from 'node:child_process';
import { pathToFileURL } from 'node:url';
import type { Configuration } from '../routing/configuration.js';
import type { ConfigurationProblem } from './problems.js';

/** Time that a module has to link, in ms. */
const LINK_LIMIT = 30_000;

/** Warns about handler modules that would prevent a start. Not an error, because production may have other packages. */
export async function checkHandlerModules({ modules }: Configuration): Promise<ConfigurationProblem[]> {
  const warnings: ConfigurationProblem[] = [];
  for (const kind of ['sendHandlers', 'returnHandlers', 'onProbe', 'messageTypes'] as const) {
    for (const { name, path } of modules[kind]) {
      const error = await linkError(path);
      if (error !== '')
        warnings.push({ path: `$.modules.${kind}`, message: `module ${name} cannot be loaded: ${error}` });
    }
  }
  return warnings;
}

/**
 * Resolves a module's static imports without running its code, which could disturb a running dispatcher. Node.js links
 * all modules before it evaluates the first, and that one exits.
 */
function linkError(path: string): Promise<string> {
  const entry = `import 'data:text/javascript,process.exit()'; import factory from ${JSON.stringify(pathToFileURL(path))};`;
  const program = 'import(process.argv[1]).catch((error) => { console.log(error.message); process.exit(1); })';
  const args = ['--eval', program, `data:text/javascript,${encodeURIComponent(entry)}`];
  return new Promise((resolve) => {
    execFile(process.execPath, args, { timeout: LINK_LIMIT }, (error, output) =>
      resolve(error === null ? '' : output.split('\n')[0]!),
    );
  });
}
