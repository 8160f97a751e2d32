import type { AccessDefinition, CredentialTools } from '../../../dispatcher/dist/access/access.js';
import { allCodes, joinedCodes } from '../../../dispatcher/dist/access/role.js';
import { Dice, type SimulatedRuntime } from '../support/simulated-runtime.js';
import { FILTERS, type FilterCase, TOKEN } from './scenario.js';

/** Wall-clock time at the start of a simulation (2026-01-01). */
export const DATE = 1_767_225_600_000;
/** One in this many seeds runs with access control. */
const EVERY = 4;
/** Service codes that a restricted role may be denied. */
const FORBIDDEN = [1002, 1102, 3007];
/** Token lifetime after the fault phase, in milliseconds. */
const LONG = 3_600_000;
const MAX_CODE = 0xffff_ffff;

export interface SimRole {
  readonly name: string;
  readonly forbidden: readonly number[];
  readonly filter: FilterCase | undefined;
}

const EVERYTHING: SimRole = { name: 'everything', forbidden: [], filter: undefined };

/**
 * The roles and token lifetimes of one run. Uses a separate random generator, so that access control does not change
 * the random choices of the rest of the run.
 */
export class SimAccess {
  readonly enabled: boolean;
  private readonly dice: Dice;
  private readonly restricted: SimRole;
  private readonly roles = new Map<string, SimRole>();
  /** Maximum token lifetime during the fault phase, in milliseconds. */
  private readonly life: number;

  constructor(
    seed: number,
    private readonly world: SimulatedRuntime,
    private readonly isCalm: () => boolean,
  ) {
    this.enabled = seed % EVERY === 1;
    this.dice = new Dice(seed * 104_729 + 3);
    const filter = this.dice.chance(0.6) ? this.dice.pick(FILTERS.slice(0, 4)) : undefined;
    this.restricted = { name: 'restricted', forbidden: this.dice.some(FORBIDDEN, 0.6), filter };
    this.life = this.dice.pick([1500, 4000]);
  }

  /** Returns the role of a process, which stays the same across restarts. At least one provider is never restricted. */
  roleOf(process: string): SimRole {
    let role = this.roles.get(process);
    if (role === undefined) {
      const may = this.enabled && (process.startsWith('subscriber') || process === 'provider-2');
      const restricts = may && this.dice.chance(0.6);
      role = restricts ? this.restricted : EVERYTHING;
      this.roles.set(process, role);
    }
    return role;
  }

  /**
   * Returns the token that a process presents. With access control, this is a function that creates a fake expiring
   * JWT. Half of the functions cache their token until it expires, so that their sessions end instead of being renewed.
   */
  tokenOf(process: string): string | (() => string) {
    if (!this.enabled) return TOKEN;
    const caches = this.dice.chance(0.5);
    let token = '';
    return () => {
      if (caches && token !== '' && !this.isCalm() && this.world.now < SimAccess.endOf(token)) return token;
      const life = this.isCalm() ? LONG : this.dice.between(this.life / 3, this.life);
      token = `eyJ${process}.${this.roleOf(process).name}.${Math.ceil(DATE + this.world.now + life)}`;
      return token;
    };
  }

  /** Returns the expiry time of a token, in virtual milliseconds. */
  static endOf(token: string): number {
    const end = Number(token.split('.')[2]);
    return Number.isNaN(end) ? Number.POSITIVE_INFINITY : end - DATE;
  }

  get definition(): AccessDefinition | undefined {
    if (!this.enabled) return undefined;
    const { filter, forbidden } = this.restricted;
    const gaps = [...forbidden].sort((a, b) => a - b);
    const before = [0, ...gaps];
    const codes = joinedCodes(
      [...gaps, MAX_CODE + 1].map((code, index) => ({ from: before[index]! + 1, to: code - 1 })),
    );
    const all = { subscribe: allCodes(), provide: allCodes(), publish: allCodes(), consume: allCodes() };
    return {
      roles: [
        { name: EVERYTHING.name, codes: all, admin: [], filter: '', groups: ['*'] },
        {
          name: this.restricted.name,
          codes: { ...all, subscribe: codes, provide: codes },
          admin: [],
          filter: filter?.text ?? '',
          groups: ['*'],
        },
      ],
      tokens: [],
      jwt: {
        algorithms: [],
        keys: '',
        issuer: undefined,
        audience: undefined,
        role: '',
        roles: [EVERYTHING.name, this.restricted.name],
      },
      anonymous: undefined,
    };
  }
}

/** Fake credential checks that treat every simulated token as correctly signed. */
export const simCredentials: CredentialTools = {
  sha256: (text) => text,
  keyText: () => '',
  hasKey: () => false,
  async verify(token) {
    const [name = '', role = '', expires = ''] = token.split('.');
    return { name, role, expires: Number(expires) };
  },
};

/** Returns an `access` section in which a simulated token can claim each of the roles. No key is ever fetched. */
export function accessFor(roles: object, jwt: object = {}): object {
  return { roles, jwt: { issuer: 'https://127.0.0.1', audience: false, roles: Object.keys(roles), ...jwt } };
}
