import { closest } from '@trunkline/proto/internal';

/** Synonyms of commands and options, including their names in other messaging systems. */
const synonyms: Readonly<Record<string, readonly string[]>> = {
  sub: ['subscribe', 'listen', 'watch', 'follow', 'tail', 'monitor'],
  request: ['call', 'get', 'ask', 'query', 'rpc', 'invoke', 'fetch'],
  provide: ['serve', 'reply', 'respond', 'answer', 'exec', 'service'],
  publish: ['pub', 'produce', 'send', 'put', 'push', 'write', 'enqueue', 'emit'],
  consume: ['read', 'receive', 'pull', 'pop', 'take', 'dequeue', 'work'],
  dispatcher: ['run', 'start', 'server', 'broker', 'daemon', 'up'],
  init: ['new', 'setup', 'scaffold', 'quickstart'],
  check: ['validate', 'verify', 'lint', 'test', 'config'],
  reload: ['refresh', 'restart', 'hup'],
  status: ['top', 'stats', 'info', 'health', 'ping', 'varz', 'metrics'],
  services: ['ls', 'list', 'topics', 'subjects', 'channels', 'table', 'routes'],
  streams: ['subscriptions', 'subs', 'requests'],
  sessions: ['connections', 'clients', 'connz', 'peers', 'ps'],
  providers: ['publishers', 'upstreams', 'backends'],
  kick: ['disconnect', 'close', 'end'],
  queues: ['groups', 'lag'],
  peek: ['browse', 'view', 'show', 'head'],
  purge: ['clear', 'flush', 'empty', 'truncate'],
  remove: ['rm', 'del'],
  redeliver: ['retry', 'requeue', 'nack', 'replay'],
  pause: ['hold', 'suspend', 'halt'],
  resume: ['continue', 'unpause'],
  declare: ['create', 'add', 'define'],
  delete: ['drop', 'destroy'],
  keygen: ['key', 'keys', 'genkey', 'keypair', 'curve'],
  completion: ['complete', 'completions', 'autocomplete'],
  '--dispatcher': ['server', 'address', 'url', 'host', 'connect', 'broker', 'endpoint'],
  '--count': ['n', 'limit', 'number', 'messages', 'c'],
  '--timeout': ['wait', 'deadline', 't'],
  '--filter': ['where', 'match', 'selector', 'query'],
  '--params': ['param', 'body', 'data', 'payload', 'args', 'd', 'p'],
  '--config': ['file', 'configuration', 'c', 'f'],
  '--group': ['queue-group', 'consumer-group', 'g'],
  '--start': ['from', 'offset', 'since', 'from-beginning'],
  '--json': ['format', 'output', 'o'],
};

/** Guesses the intended command or option by synonym, then by prefix, then by edit distance. */
function guessWord(word: string, known: readonly string[], prefix: string): string | undefined {
  const lower = word.toLowerCase();
  const other = known.find((each) => synonyms[prefix + each]?.includes(lower));
  const begun = lower === '' ? undefined : known.find((each) => each.startsWith(lower));
  if (other !== undefined || begun !== undefined) return other ?? begun;
  return closest(word, known);
}

/** Returns a suggestion such as `; did you mean sub?`, or an empty string. */
export function didYouMean(word: string, known: readonly string[], prefix = ''): string {
  const guess = guessWord(word, known, prefix);
  return guess === undefined ? '' : `; did you mean ${prefix}${guess}?`;
}
