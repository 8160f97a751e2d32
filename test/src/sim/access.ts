import type { AccessDefinition, CredentialTools } from '../../../dispatcher/dist/access/access.js';
import { allCodes, joinedCodes } from '../../../dispatcher/dist/access/role.js';
import { Dice, type SimulatedRuntime } from '../support/simulated-runtime.js';
import { FILTERS, type FilterCase, TOKEN } from './scenario.js';

/** When the virtual clock began: 1.1.2026. */
export const DATE = 1_767_225_600_000;
/** Of every so many seeds one has roles. */
const EVERY = 4;
/** What a restricted role may not have. */
const FORBIDDEN = [1002, 1102, 3007];
/** How long tokens are good once the faults are over, ms. */
const LONG = 3_600_000;
const MAX_CODE = 0xffff_ffff;

export interface SimRole {
  readonly name: string;
  readonly forbidden: readonly number[];
  readonly filter: FilterCase | undefined;
}

const EVERYTHING: SimRole = { name: 'everything', forbidden: [], filter: undefined };

/** Who may do what in a run, and for how long. Has dice of its own, so that runs without roles are what they are without it. */
export class SimAccess {
  readonly enabled: boolean;
  private readonly dice: Dice;
  private readonly restricted: SimRole;
  private readonly roles = new Map<string, SimRole>();
  /** Longest that a token is good while there are faults, ms. */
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

  /** The role that a process has in all its lives. Somebody has to provide everything. */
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

  /** What the process shows: a token that is signed, as far as this world goes, and expires. */
  tokenOf(process: string): string | (() => string) {
    if (!this.enabled) return TOKEN;
    return () => {
      const life = this.isCalm() ? LONG : this.dice.between(this.life / 3, this.life);
      return `eyJ${process}.${this.roleOf(process).name}.${Math.ceil(DATE + this.world.now + life)}`;
    };
  }

  /** When a token expires, ms of virtual time. */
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
        { name: EVERYTHING.name, codes: all, admin: [], filter: '' },
        {
          name: this.restricted.name,
          codes: { ...all, subscribe: codes, provide: codes },
          admin: [],
          filter: filter?.text ?? '',
        },
      ],
      tokens: [],
      jwt: { algorithms: [], keys: '', issuer: undefined, audience: undefined, role: '' },
      anonymous: undefined,
    };
  }
}

/** Takes each token of this world for signed. */
export const simCredentials: CredentialTools = {
  sha256: (text) => text,
  keyText: () => '',
  hasKey: () => false,
  async verify(token) {
    const [name = '', role = '', expires = ''] = token.split('.');
    return { name, role, expires: Number(expires) };
  },
};
