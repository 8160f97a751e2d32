import { isLoopback } from '@trunkline/proto/internal';

/** Whether a NATS URL names a host that other machines may reach too. */
export const isRemoteServer = (url: string): boolean => !isLoopback(new URL(url).hostname.replace(/^\[|\]$/g, ''));

/** Whether a node insists on TLS. The NATS client applies that to all servers or to none. */
export const usesTls = ({ servers, tls }: { servers: readonly string[]; tls?: object | undefined }): boolean =>
  tls !== undefined || servers.some((url) => new URL(url).protocol === 'tls:');
