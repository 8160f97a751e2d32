export { type HttpLimits, httpLimits } from './responses.js';
export { type HttpContext, HttpServer } from './server.js';
