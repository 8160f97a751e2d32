import { bindingRoutes } from './binding-routes.js';
import { nameRoutes } from './name-routes.js';
import type { ManagementOperation } from './operation.js';
import { serverRoutes } from './server-routes.js';

/** Operations by method at one path. `*` stands for a name. */
export interface ManagementRoute {
  readonly parts: readonly string[];
  readonly methods: Readonly<Record<string, ManagementOperation | undefined>>;
}

/** Everything that tools can ask for, by path behind `/api/`. */
export const routes: readonly ManagementRoute[] = Object.entries({
  ...serverRoutes,
  ...nameRoutes,
  ...bindingRoutes,
}).map(([path, methods]) => ({ parts: path.split('/'), methods }));
