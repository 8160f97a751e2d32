import { parse } from 'acorn';

/** Removes the indentation of every line that does not start inside a template string. */
export function withoutIndentation(source) {
  if (!/\{\n {2}/.test(source)) return source;
  const templates = [];
  const onToken = (token) => token.type.label === 'template' && templates.push(token);
  if (source.includes('`')) parse(source, { ecmaVersion: 'latest', sourceType: 'module', onToken });
  const isText = (at) => templates.some(({ start, end }) => start < at && at <= end);
  return source.replaceAll(/^ +/gm, (spaces, at) => (isText(at) ? spaces : ''));
}
