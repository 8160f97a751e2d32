/**
 * Resolves a path in a JWT, such as `realm_access.roles`. Names can contain dots too, so the longest one is preferred.
 * @internal
 */
export function claimAt(value: unknown, path: string): unknown {
  if (typeof value !== 'object' || value === null) return undefined;
  const own = (name: string) => (Object.hasOwn(value, name) ? (value as Record<string, unknown>)[name] : undefined);
  let found = own(path);
  for (let dot = path.lastIndexOf('.'); found === undefined && dot > 0; dot = path.lastIndexOf('.', dot - 1)) {
    found = claimAt(own(path.slice(0, dot)), path.slice(dot + 1));
  }
  return found;
}
