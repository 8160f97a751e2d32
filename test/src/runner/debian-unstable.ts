import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';

/** Returns the apt source of Debian unstable, on the mirror that this machine already uses. */
function unstableSource(): string {
  const query = ['indextargets', '--no-release-info', '--format', '$(REPO_URI)'];
  const sources = execFileSync('apt-get', query, { encoding: 'utf8' }).split('\n');
  const mirror = sources.find((uri) => uri.endsWith('/debian/'));
  if (mirror === undefined) throw new Error('apt has no Debian mirror, so the program must be installed by hand');
  return `deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] ${mirror} sid main`;
}

/**
 * Copies one program from its package in Debian unstable to `target`. The package lists are kept in a temporary folder,
 * so the system's packages and sources stay unchanged.
 * @throws Error if the package cannot be downloaded.
 */
export function unpackFromUnstable(name: string, target: string): void {
  const cwd = mkdtempSync(join(tmpdir(), 'trunkline-apt-'));
  try {
    for (const folder of ['lists/partial', 'cache/archives/partial', 'none'])
      mkdirSync(join(cwd, folder), { recursive: true });
    writeFileSync(join(cwd, 'sources.list'), `${unstableSource()}\n`);
    const places = {
      'Etc::SourceList': 'sources.list',
      'Etc::SourceParts': 'none',
      'State::Lists': 'lists',
      Cache: 'cache',
    };
    const options = Object.entries(places).flatMap(([key, path]) => ['-o', `Dir::${key}=${join(cwd, path)}`]);
    const run = (program: string, ...args: string[]) => execFileSync(program, args, { cwd, stdio: 'inherit' });
    run('apt-get', ...options, '-o', 'Acquire::Languages=none', 'update');
    run('apt-get', ...options, 'download', name);
    run('dpkg', '--extract', readdirSync(cwd).find((file) => file.endsWith('.deb'))!, 'files');
    const files = readdirSync(join(cwd, 'files'), { recursive: true, encoding: 'utf8' });
    mkdirSync(dirname(target), { recursive: true });
    cpSync(join(cwd, 'files', files.find((file) => file.endsWith(`bin/${name}`))!), target);
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}
