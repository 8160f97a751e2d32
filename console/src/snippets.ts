/** A subscription or command as the user has entered it. `params` is canonical JSON, or empty. */
export interface Attempt {
  readonly code: number;
  readonly params: string;
  readonly filter: string;
  /** The root URL of the HTTP port, ending with a slash. */
  readonly root: string;
  readonly needsToken: boolean;
  readonly isCommand?: boolean;
}

/** Quotes a word for a POSIX shell. */
const quoted = (word: string) => `'${word.replaceAll("'", `'\\''`)}'`;
const socketOf = (root: string) => `${root.replace(/^http/, 'ws')}trunkline`;

function curl({ code, params, filter, root, needsToken, isCommand }: Attempt): string {
  if (isCommand) {
    return [
      `curl ${quoted(`${root}services/${code}/request`)}`,
      ...(needsToken ? ['-H "Authorization: Bearer $TRUNKLINE_TOKEN"'] : []),
      '-H "Idempotency-Key: $(uuidgen)"',
      `-H 'Content-Type: application/json' -d ${quoted(params)}`,
    ].join(' \\\n  ');
  }
  const options = Object.entries({ params, filter }).filter(([, value]) => value !== '');
  return [
    `curl -N${options.length > 0 ? 'G' : ''} ${quoted(`${root}services/${code}/stream`)}`,
    ...(needsToken ? ['-H "Authorization: Bearer $TRUNKLINE_TOKEN"'] : []),
    ...options.map(([name, value]) => `--data-urlencode ${quoted(`${name}=${value}`)}`),
  ].join(' \\\n  ');
}

function commandLine({ code, params, filter, root, isCommand }: Attempt): string {
  const options = Object.entries({ dispatcher: socketOf(root), params, filter }).filter(([, value]) => value !== '');
  return [
    `npx trunkline ${isCommand ? 'command' : 'sub'} ${code}`,
    ...options.map(([name, value]) => `--${name} ${quoted(value)}`),
  ].join(' \\\n  ');
}

function typeScript({ code, params, filter, root, needsToken, isCommand }: Attempt): string {
  // Write large integers as bigint literals. The first alternative skips over strings.
  const literal = params.replace(/"(?:[^"\\]|\\.)*"|(?<![\d.eE+-])(-?\d{16,})(?![\d.eE])/g, (text, integer) =>
    integer ? `${text}n` : text,
  );
  const options = [params && `params: ${literal}`, filter && `filter: ${JSON.stringify(filter)}`].filter(Boolean);
  const args = `${code}${options.length > 0 ? `, { ${options.join(', ')} }` : ''}`;
  const use = isCommand
    ? `console.log((await command(client, ${args})).text());\nawait client.close();`
    : `for await (const message of client.subscribe(${args})) {\n  console.log(message.text());\n}`;
  return `import { ${isCommand ? 'command, ' : ''}connect } from 'trunkline/subscriber';

const client = await connect(${JSON.stringify(socketOf(root))}${needsToken ? ', { token: process.env.TRUNKLINE_TOKEN! }' : ''});
${use}`;
}

function python({ code, params, filter, root, needsToken, isCommand }: Attempt): string {
  // A JSON string is also a valid Python string.
  const options = [params && `json.loads(${JSON.stringify(params)})`, filter && `filter=${JSON.stringify(filter)}`];
  const args = [code, ...options.filter(Boolean)].join(', ');
  const use = isCommand
    ? `print(trunkline.sync.command(client, ${args}).text())`
    : `with client.subscribe(${args}) as messages:\n        for message in messages:\n            print(message.text())`;
  return `# Requires the Python SDK with its "ws" extra.
${params === '' ? '' : 'import json\n'}${needsToken ? 'import os\n' : ''}import trunkline.sync

with trunkline.sync.connect(${JSON.stringify(socketOf(root))}${needsToken ? ', token=os.environ["TRUNKLINE_TOKEN"]' : ''}) as client:
    ${use}`;
}

/** Returns a command that posts an event to the stream of a pushed service. */
export function postCommand({ code, params, root, needsToken }: Attempt): string {
  const query = params === '' ? '' : `?${new URLSearchParams({ params })}`;
  return [
    `curl ${quoted(`${root}services/${code}/publish${query}`)}`,
    ...(needsToken ? ['-H "Authorization: Bearer $TRUNKLINE_TOKEN"'] : []),
    `-H 'Content-Type: application/json' -d '{"text": "Hello"}'`,
  ].join(' \\\n  ');
}

/** Programs that make the same request, by the label of their tab. */
export const snippets: Readonly<Record<string, (attempt: Attempt) => string>> = {
  curl,
  TypeScript: typeScript,
  Python: python,
  CLI: commandLine,
};
