import { durationOrZero, object, type Schema, text } from './schema-parts.js';
import { patterns } from './units.js';

const address: Schema = {
  title: 'HOST:PORT such as "127.0.0.1:7480"',
  description: 'Address of the HTTP listener. Host * means all interfaces, and port 0 picks a free port.',
  type: 'string',
  pattern: patterns.hostAndPort,
};

const names = (title: string, description: string, item: Schema): Schema => ({
  title,
  description,
  type: 'array',
  uniqueItems: true,
  items: { type: 'string', ...item },
  default: [],
});

const httpText = 'HOST:PORT such as "127.0.0.1:7480", or {"address": "HOST:PORT", …}';

/** Schema of the `trustedProxies` setting. */
export const trustedProxiesSchema = names(
  'a list of IP addresses and ranges such as ["127.0.0.1", "10.0.0.0/8"]',
  'Reverse proxies whose X-Forwarded-For and Forwarded headers give the client address, on the HTTP listener and on WebSocket listeners.',
  { title: 'an IP address or a range such as "10.0.0.0/8"', description: 'An IP address or a CIDR range.' },
);

/** Schema of the `http` section. */
export const httpSchema: Schema = {
  title: httpText,
  description:
    'HTTP listener for plain HTTP clients, the admin views, metrics and health checks. If omitted, HTTP is disabled.',
  anyOf: [
    { ...address, title: httpText },
    {
      title: httpText,
      description: 'Address and options of the HTTP listener.',
      type: 'object',
      additionalProperties: false,
      required: ['address'],
      properties: {
        address,
        hosts: names(
          'a list of names such as ["trunkline.example.com"]',
          'Host names accepted in the Host header in addition to those of the listen address, for example behind a reverse proxy. The port is optional.',
          {
            title: 'a name such as "trunkline.example.com"',
            description: 'An accepted host name, as NAME or NAME:PORT.',
            pattern: patterns.hostName,
          },
        ),
        origins: names(
          'a list of origins such as ["https://trunkline.example.com"]',
          "Origins of the web pages that may send requests, in addition to pages served under the listener's own host names.",
          {
            title: 'an origin such as "https://trunkline.example.com"',
            description: 'An allowed origin: the scheme, host and optional port of a web page.',
            pattern: patterns.origin,
          },
        ),
        basePath: {
          title: 'a path such as "/trunkline"',
          description:
            'Prefix of all paths of the HTTP listener, for a reverse proxy that serves the dispatcher under a sub-path. The health checks also answer without the prefix.',
          type: 'string',
          pattern: patterns.basePath,
          default: '/',
        },
        linger: durationOrZero(
          'Minimum time for which a stream stays open after a plain HTTP client has left, so that the client can resume and the next client finds a value.',
          { default: '10s' },
        ),
        tls: object(
          'Certificate for HTTPS. If set, the listener accepts only TLS connections.',
          {
            certificateFile: text(
              'a path',
              'PEM file with the certificate and its chain, relative to the configuration file.',
            ),
            keyFile: text('a path', 'PEM file with the private key of the certificate.'),
          },
          { required: ['certificateFile', 'keyFile'] },
        ),
        ifTaken: {
          title: '"fail" or "anyPort"',
          description:
            'Behaviour when the HTTP port is already in use: "fail" aborts startup, and "anyPort" picks a free port.',
          type: 'string',
          enum: ['fail', 'anyPort'],
          default: 'fail',
        },
      },
    },
  ],
};
