// Removes all build output, including the output of deleted sources, which `tsc -b --clean` leaves behind.
import { readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');
const { workspaces } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
rmSync(join(root, 'lib'), { recursive: true, force: true });
for (const folder of [...workspaces, 'console', 'test']) {
  for (const name of ['dist', 'tsconfig.tsbuildinfo'])
    rmSync(join(root, folder, name), { recursive: true, force: true });
}
