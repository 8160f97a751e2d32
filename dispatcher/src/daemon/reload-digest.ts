import { createHmac, randomBytes } from 'node:crypto';
import { TrunklineError } from '@trunkline/proto';
import type { ConfigurationSnapshot } from '../config/snapshot.js';

/** Returns a function that identifies a reload by the active configuration and by everything that the reload has read. */
export function createReloadDigest(): (active: ConfigurationSnapshot, next: ConfigurationSnapshot) => string {
  // The files contain secrets, which a plain hash would let the reader of a digest guess offline.
  const key = randomBytes(32);
  return (active, next) =>
    createHmac('sha256', key)
      .update(JSON.stringify([active.inputs, next.inputs, process.env]))
      .digest('hex');
}

/** Refuses a reload whose digest does not match. That says nothing against the files, which may even be active. */
export class OutdatedPreview extends TrunklineError {
  constructor() {
    super(
      'CONFIG_INVALID',
      'nothing was reloaded, because a file or the running dispatcher has changed since the dry run: preview the reload again',
    );
  }
}
