// Prints the API report of a built checkout: `node scripts/api/report.mjs [CHECKOUT]`. api/README.md has the format.
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { installOnDemand } from '../on-demand.mjs';
import { TypePrinter } from './type-printer.mjs';

// TypeScript 7 has no stable compiler API, so the declarations are read with TypeScript 5.
const tools = new URL('../../test/tools/', import.meta.url);
installOnDemand(tools);
const ts = createRequire(tools)('typescript');

const root = resolve(process.argv[2] ?? fileURLToPath(new URL('../..', import.meta.url)));

/** Maps each entry point, such as `proto_errors` for `@trunkline/proto/errors`, to its declaration file. */
const entries = new Map();
for (const folder of ['proto', 'dispatcher', 'publisher-sdk', 'subscriber-sdk', 'contract']) {
  const { name, exports } = JSON.parse(readFileSync(join(root, folder, 'package.json'), 'utf8'));
  for (const [path, target] of Object.entries(exports)) {
    if (path.startsWith('./internal')) continue;
    entries.set(name.replace('@trunkline/', '') + path.slice(1).replaceAll('/', '_'), join(root, folder, target.types));
  }
}

const program = ts.createProgram([...entries.values()], {
  strict: true,
  exactOptionalPropertyTypes: true,
  target: ts.ScriptTarget.ESNext,
  lib: ['lib.esnext.d.ts'],
  module: ts.ModuleKind.NodeNext,
  types: ['node'],
  typeRoots: [join(root, 'node_modules/@types')],
});
const checker = program.getTypeChecker();
const { SymbolFlags } = ts;

const isInternal = (declared) => declared.getJsDocTags(checker).some((tag) => tag.name === 'internal');
const isPublic = (declared) => !isInternal(declared);

/** Every export with its qualified name. */
const exported = [];
/** The first name under which each symbol is exported. */
const names = new Map();

for (const [entry, file] of entries) {
  const module = checker.getSymbolAtLocation(program.getSourceFile(file));
  for (const alias of checker.getExportsOfModule(module).sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const symbol = alias.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(alias) : alias;
    const name = `${entry}.${alias.name}`;
    if (isInternal(symbol)) throw new Error(`${name} is tagged @internal, so export it from an internal entry point`);
    const isValue = checker.getPropertyOfType(checker.getTypeOfSymbol(module), alias.name) !== undefined;
    exported.push({ name, symbol, isValue });
    if (!names.has(symbol)) names.set(symbol, name);
  }
}
const printer = new TypePrinter(ts, checker, names);

function* valueLines(name, symbol) {
  const type = checker.getTypeOfSymbol(symbol);
  if (!(symbol.flags & SymbolFlags.Class)) {
    const isTable = type.symbol?.flags & (SymbolFlags.TypeLiteral | SymbolFlags.ObjectLiteral) && !type.aliasSymbol;
    const properties = isTable ? printer.properties(type) : [];
    // String constants are mostly descriptions, whose wording may change.
    const widened = (each) => (each.isStringLiteral() ? 'string' : printer.print(each));
    if (properties.length === 0) yield `value ${name}: ${widened(type)}`;
    for (const each of properties.filter(isPublic))
      yield `value ${name}.${each.name}: ${widened(checker.getTypeOfSymbol(each))}`;
    return;
  }
  const { Abstract, NonPublicAccessibilityModifier } = ts.ModifierFlags;
  const isHidden = (node) => node && ts.getCombinedModifierFlags(node) & (Abstract | NonPublicAccessibilityModifier);
  yield `value ${name}: Function`;
  for (const signature of type.getConstructSignatures()) {
    if (isHidden(signature.declaration) || isHidden(symbol.valueDeclaration) || isInternal(signature)) continue;
    yield `value ${name}: new ${printer.signature(signature, ' =>')}`;
  }
  for (const each of ownProperties(type).filter(isPublic))
    yield `value ${name}.${each.name}: ${printer.propertyType(each)}`;
}

/** Leaves out members inherited from the standard library, such as those of `Error`. */
function ownProperties(type) {
  const isLibrary = (declaration) => declaration.getSourceFile().fileName.includes('/node_modules/');
  return printer
    .properties(type)
    .filter(({ name, declarations }) => name.startsWith('__@') || !declarations?.every(isLibrary));
}

function* typeLines(name, symbol) {
  const type = checker.getDeclaredTypeOfSymbol(symbol);
  const parameters = symbol.declarations[0].typeParameters?.map((node) => checker.getTypeAtLocation(node));
  const subject = name + printer.typeParameters(parameters);
  const isObject = (each) => each.flags & ts.TypeFlags.Object && !checker.isArrayLikeType(each);
  const hasMembers = type.isIntersection() ? type.types.every(isObject) : isObject(type);
  if (!hasMembers || type.getCallSignatures().length > 0 || type.getProperties().length === 0) {
    yield `alias ${subject}: ${printer.structure(type)}`;
    return;
  }
  const properties = ownProperties(type);
  const isClass = symbol.flags & SymbolFlags.Class || type.symbol?.flags & SymbolFlags.Class;
  if (!isClass) {
    const required = printer.properties(type).filter((each) => !printer.isOptional(each));
    const keys = required.map((each) =>
      printer
        .key(each)
        .replace(/^\[(.*)\]$/, 'typeof $1')
        .replace(/^[\w$]+$/, '"$&"'),
    );
    yield `requires ${subject}: ${keys.join(' | ') || 'never'}`;
  }
  for (const each of properties.filter(isPublic)) {
    const key = `${printer.key(each)}${printer.isOptional(each) ? '?' : ''}`;
    yield `${isClass ? 'member' : 'field'} ${subject}#${key}: ${printer.propertyType(each)}`;
  }
}

const lines = exported.flatMap(({ name, symbol, isValue }) => {
  const first = names.get(symbol);
  const isType = (symbol.flags & SymbolFlags.Type) !== 0;
  if (!isValue && !isType) return [];
  if (first !== name) return [`reexport ${name}: ${isValue ? 'typeof ' : ''}${first}`];
  return [...(isValue ? valueLines(name, symbol) : []), ...(isType ? typeLines(name, symbol) : [])];
});
process.stdout.write(`${lines.join('\n')}\n`);
