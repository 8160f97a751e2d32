import { isLoopback } from '@trunkline/proto/internal';

/** Whether a download from this URL would cross a network unencrypted. */
export const isRemoteWithoutTls = ({ protocol, hostname }: URL): boolean =>
  protocol === 'http:' && !isLoopback(hostname.replace(/^\[(.*)]$/, '$1'));

/** Returns a URL for logs and views. The query is left out, because it can contain an API key. */
export const withoutQuery = ({ origin, pathname }: URL): string => origin + pathname;
