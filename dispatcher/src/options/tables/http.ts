import { distinct, list, section, shorthand } from '../containers.js';
import { certificateFiles, hostAndPort, ifTaken } from '../listeners.js';
import type { ValueOf } from '../option.js';
import { patterns } from '../units.js';
import { durationOrZero, matching } from '../values.js';

export const httpOptions = {
  address: hostAndPort(
    '127.0.0.1:7480',
    'Listen address as `HOST:PORT`, where the host `*` means all interfaces and port `0` selects a free port. A non-loopback host requires `access` or `tokens`.',
  ).required(),
  hosts: list(
    'a list of names such as ["trunkline.example.com"]',
    'Additional values to accept in the `Host` header, such as the name of a reverse proxy. An entry without a port matches every port.',
    matching(patterns.hostName, 'a name such as "trunkline.example.com"', 'A host name, as NAME or NAME:PORT.'),
  )
    .with(distinct)
    .default([])
    .restart('never'),
  origins: list(
    'a list of origins such as ["https://trunkline.example.com"]',
    'Additional web origins that may send requests, such as `"https://trunkline.example.com"` behind a proxy that rewrites the host name.',
    matching(
      patterns.origin,
      'an origin such as "https://trunkline.example.com"',
      'The scheme, host and optional port of a web page.',
    ),
  )
    .with(distinct)
    .default([])
    .restart('never'),
  cookie: matching(
    "^[\\w!#$%&'*+.^`|~-]{1,256}$",
    'a cookie name such as "trunkline"',
    'Name of a [cookie that carries the token](authentication.md#a-token-in-a-cookie) for `GET …/stream` and `GET …/value`.',
  ).restart('never'),
  basePath: matching(
    patterns.basePath,
    'a path such as "/trunkline"',
    'Prefix of all paths, such as `"/bus"`, for serving the dispatcher under a [sub-path](proxies.md#serving-under-a-sub-path). The health checks also answer without it.',
  )
    .default('/')
    .convert((prefix) => prefix.replace(/\/$/, '') || undefined),
  linger: durationOrZero(
    'Minimum time for which a stream stays open after a [plain HTTP client](http.md#resuming) has left.',
  )
    .default('10s')
    .restart('never'),
  tls: section('With a certificate, the port accepts only HTTPS and `wss://`.', certificateFiles('http.tls')),
  ifTaken,
};

export const httpSection = shorthand(
  'HOST:PORT such as "127.0.0.1:7480", or {"address": "HOST:PORT", …}',
  'Address of the [HTTP port](configuration.md#http-port) for [plain HTTP clients](http.md), the console and monitoring, such as `"127.0.0.1:7480"`.',
  'address',
  httpOptions,
).restart('always');

/** Default of `http.linger`, in ms. */
export const HTTP_LINGER = httpOptions.linger.read(undefined);

/** Settings of the HTTP listener. `basePath` has no trailing slash. */
export type HttpDefinition = ValueOf<typeof httpOptions>;
