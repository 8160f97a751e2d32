import type { SourceDefinition, SourceServiceDefinition } from '../definitions.js';
import { CommandSource } from './command/command-source.js';
import { HttpSource } from './http/http-source.js';
import type { Leave, Source, SourceSetting } from './source.js';
import { WebSocketSource } from './websocket/websocket-source.js';

/** A service that configures a source of its own, instead of naming one in `sources`. */
type Standalone = Exclude<SourceServiceDefinition, { source: string }>;

export type SharedSource = Source<SourceServiceDefinition>;
export type AnySource = Source<SourceServiceDefinition, Leave | Promise<Leave>>;

export function openSource(definition: SourceDefinition, setting: SourceSetting): SharedSource;
export function openSource(definition: Standalone, setting: SourceSetting): AnySource;
export function openSource(definition: SourceDefinition | Standalone, setting: SourceSetting): AnySource {
  switch (definition.kind) {
    case 'http':
      return new HttpSource(definition, setting);
    case 'websocket':
      return new WebSocketSource(definition, setting);
    case 'command':
      return new CommandSource(definition, setting);
  }
}
