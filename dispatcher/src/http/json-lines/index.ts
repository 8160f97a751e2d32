// The JSON line format of messages, which the HTTP listener shares with the command line.
export {
  attributesJson,
  bodyText,
  jsonLine,
  messageJson,
  type PrintedMessage,
  toJson,
  withJsonBody,
} from './message-json.js';
export { type PublishedLine, publishedLine } from './published-line.js';
