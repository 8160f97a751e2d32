export { type HttpLimits, httpLimits } from './responses.js';
export { HttpServer, type HttpSubject } from './server.js';
