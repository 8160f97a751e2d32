// The JSON line format of messages, which the HTTP listener shares with the command line.
export {
  attributesJson,
  bodyText,
  jsonBodyFields,
  messageJson,
  type PrintedMessage,
  toJson,
} from './message-json.js';
export { type PublishedLine, publishedLine } from './published-line.js';
