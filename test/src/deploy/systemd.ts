// Imitates systemd below a temporary root folder, with the commands and settings of the installed unit.
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Creates the system's directories that the manual relies on. */
export function createSystemFolders(root: string): void {
  for (const path of ['etc/systemd/system', 'usr/local/bin']) mkdirSync(join(root, path), { recursive: true });
}

/** Moves the system's paths in a text below `root`. */
export const under = (root: string, text: string): string =>
  text.replace(/(?<=[ :=])\/(opt|etc|var|usr\/local)\//g, `${root}/$1/`);

/** Returns a setting of an installed unit, or of a template's instance such as `trunkline@01`. */
export function settingOf(root: string, unit: string, key: string): string {
  const [name, instance = ''] = unit.split(/(?<=@)/);
  const text = under(root, readFileSync(join(root, `etc/systemd/system/${name}.service`), 'utf8'));
  return new RegExp(`^${key}=(.+)`, 'm').exec(text)![1]!.replaceAll('%i', instance);
}

/** Returns a shell command that starts a unit which needs only its working directory. */
export const plainUnitCommand = (root: string, unit: string): string =>
  `cd ${settingOf(root, unit, 'WorkingDirectory')} && exec ${settingOf(root, unit, 'ExecStart')}`;

/** Returns a shell command that runs a command of the unit with the directories and the credential that systemd provides. */
export function unitCommand(root: string, name: 'ExecStart' | 'ExecReload', unit = 'trunkline'): string {
  const setting = (key: string) => settingOf(root, unit, key);
  const [credential, file] = setting('LoadCredential').split(':');
  const [state, credentials] = [join(root, 'var/lib', setting('StateDirectory')), join(root, 'credentials', unit)];
  const preparation = [`mkdir -p ${state} ${credentials}`, `cp ${file} ${credentials}/${credential}`];
  const command = setting(name).replace(/^\+/, '').replaceAll('$$', '$');
  // As seen with systemd 252: only ExecStart can read the credentials, and only a command with "+" can read root's files.
  assert.ok(setting(name).startsWith('+') || !command.includes(file!), `${name} cannot read ${file}`);
  const visible = name === 'ExecStart' ? credentials : join(root, 'inaccessible');
  return [
    ...(name === 'ExecStart' ? preparation : []),
    `cd ${root}`,
    `STATE_DIRECTORY=${state} CREDENTIALS_DIRECTORY=${visible} exec ${command}`,
  ].join(' && ');
}
