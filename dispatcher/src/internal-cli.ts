// The helpers that every run of the command line loads. Nothing here may load the dispatcher itself.

export { decodeText } from './config/text.js';
export {
  attributesJson,
  bodyText,
  jsonBodyFields,
  messageJson,
  type PrintedMessage,
  publishedLine,
  toJson,
} from './http/json-lines/index.js';
export { maxDuration, parseDuration } from './options/units.js';
export { buildCommit, dispatcherVersion } from './version.js';
