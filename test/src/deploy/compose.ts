import { execFileSync } from 'node:child_process';
import { root } from '../docs/repository.js';
import { DOCKER_COMPOSE } from '../support/requirements.js';

interface Mount {
  readonly type?: string;
  readonly source: string;
  readonly target: string;
}

export interface ComposeService {
  readonly build?: object;
  readonly command: readonly string[] | null;
  readonly environment?: Readonly<Record<string, string>>;
  readonly env_file?: readonly { readonly path: string }[];
  readonly configs?: readonly Mount[];
  readonly secrets?: readonly Mount[];
  readonly volumes?: readonly Mount[];
  readonly tmpfs?: readonly string[];
}

export interface ComposeFile {
  readonly services: Readonly<Record<string, ComposeService>>;
  readonly configs: Readonly<Record<string, { readonly file: string }>>;
}

/** Validates a file with Docker Compose, and returns it with its anchors, defaults and paths resolved. No `env_file` is read. */
export function composeFile(path: string): ComposeFile {
  const args = ['--file', path, 'config', '--no-env-resolution', '--format', 'json'];
  return JSON.parse(execFileSync(DOCKER_COMPOSE, args, { cwd: root, encoding: 'utf8' }));
}
