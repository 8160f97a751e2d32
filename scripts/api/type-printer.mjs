// Prints a TypeScript type as self-contained source text for the API report.

/** Types that are not exported are expanded up to this depth. Deeper ones, and unexported classes, print as `Internal`. */
const MAX_DEPTH = 2;

export class TypePrinter {
  /** Unexported named types that are being expanded. */
  #expanding = [];

  /** @param {Map<object, string>} names the qualified name of each exported symbol */
  constructor(ts, checker, names) {
    this.ts = ts;
    this.checker = checker;
    this.names = names;
  }

  /** Returns the public properties of a type, sorted by name. */
  properties(type) {
    const { ts, checker } = this;
    return checker
      .getPropertiesOfType(type)
      .filter(({ name, valueDeclaration }) => {
        const flags = valueDeclaration === undefined ? 0 : ts.getCombinedModifierFlags(valueDeclaration);
        return (
          !(flags & ts.ModifierFlags.NonPublicAccessibilityModifier) &&
          !/^(#|prototype$|__@(?!async|iterator|dispose))/.test(name)
        );
      })
      .sort((a, b) => (this.key(a) < this.key(b) ? -1 : 1));
  }

  /** Returns the property name as it is written in a type literal. */
  key({ name }) {
    const symbol = /^__@(\w+)/.exec(name);
    if (symbol !== null) return `[Symbol.${symbol[1]}]`;
    return /^[\w$]+$/.test(name) ? name : JSON.stringify(name);
  }

  isOptional(property) {
    return (property.flags & this.ts.SymbolFlags.Optional) !== 0;
  }

  /** Prints a property's type, without the `undefined` that only marks it as optional. */
  propertyType(property) {
    const { checker } = this;
    const type = checker.getTypeOfSymbol(property);
    const declared = property.valueDeclaration?.type?.getText() ?? '';
    const implied = this.isOptional(property) && !/undefined|unknown|null/.test(declared);
    return this.print(implied ? checker.getNonNullableType(type) : type);
  }

  typeParameters(parameters = []) {
    const printed = parameters.map((parameter) => {
      // `getConstraint` resolves `constraint`, which keeps `keyof Events` where the result would be `string | symbol`.
      const bound = parameter.getConstraint() && ` extends ${this.print(parameter.constraint)}`;
      return parameter.symbol.name + (bound ?? '');
    });
    return printed.length === 0 ? '' : `<${printed.join(', ')}>`;
  }

  /** Parameters are printed by position, so that renaming one does not change the report. */
  signature(signature, arrow) {
    const { checker } = this;
    const parameters = signature.parameters.map((parameter, index) => {
      const declaration = parameter.valueDeclaration;
      const rest = declaration?.dotDotDotToken ? '...' : '';
      const optional = rest === '' && declaration && checker.isOptionalParameter(declaration) ? '?' : '';
      return `${rest}p${index}${optional}: ${this.print(checker.getTypeOfSymbol(parameter))}`;
    });
    const result = this.print(signature.getReturnType());
    return `${this.typeParameters(signature.typeParameters)}(${parameters.join(', ')})${arrow} ${result}`;
  }

  print(type) {
    return this.#reference(type) ?? this.#limited(type);
  }

  /** Prints the structure of a type even if it has a name. */
  structure(type) {
    const { ts, checker } = this;
    const { TypeFlags } = ts;
    if (type.flags & TypeFlags.Boolean) return 'boolean';
    if (type.isUnion()) {
      const parts = type.types.map((part) => this.#operand(part)).sort();
      const isBoolean = parts.includes('true') && parts.includes('false');
      return (isBoolean ? ['boolean', ...parts.filter((part) => !/^(true|false)$/.test(part))] : parts).join(' | ');
    }
    if (type.isIntersection()) return type.types.map((part) => this.#operand(part)).join(' & ');
    // `NoInfer` affects only inference.
    if (type.flags & TypeFlags.Substitution) return this.print(type.baseType);
    if (type.flags & TypeFlags.Index) return `keyof ${this.#operand(type.type)}`;
    if (type.flags & TypeFlags.IndexedAccess) {
      const index = this.print(type.indexType);
      return index === 'Internal' ? index : `${this.#operand(type.objectType)}[${index}]`;
    }
    // A conditional type that depends on a type parameter refers to names that may not be exported.
    if (type.flags & TypeFlags.Conditional) return 'Internal';
    if (!(type.flags & TypeFlags.Object)) return checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation);
    return checker.isTupleType(type) ? this.#tuple(type) : this.#object(type);
  }

  /** Prints an exported, global or library type by name. Returns undefined for any other type. */
  #reference(type) {
    const { ts, checker } = this;
    if (type.isThisType) return this.print(type.getConstraint());
    if (type.isTypeParameter()) return type.symbol.name;
    const withArguments = (name, list = []) =>
      list.length === 0 ? name : `${name}<${list.map((each) => this.print(each)).join(', ')}>`;
    const alias = type.aliasSymbol && this.#nameOf(type.aliasSymbol);
    if (alias === 'Internal') return alias;
    if (alias !== undefined) return withArguments(alias, type.aliasTypeArguments);
    if (!(type.symbol?.flags & (ts.SymbolFlags.Class | ts.SymbolFlags.Interface))) return undefined;
    const name = this.#nameOf(type.symbol);
    if (name === 'Internal') return name;
    if (name === undefined) return type.symbol.flags & ts.SymbolFlags.Class ? 'Internal' : undefined;
    if (type.objectFlags & ts.ObjectFlags.Anonymous) return `typeof ${name}`;
    const count = type.target?.typeParameters?.length ?? 0;
    const list = count === 0 ? [] : checker.getTypeArguments(type).slice(0, count);
    // The backing buffer of a byte array is inferred by the compiler and is not part of the API.
    return name === 'Uint8Array' ? name : withArguments(name, list);
  }

  #nameOf(symbol) {
    if (this.names.has(symbol)) return this.names.get(symbol);
    const files = symbol.declarations?.map((declaration) => declaration.getSourceFile().fileName) ?? [];
    if (files.some((file) => /\/lib\.[\w.]+\.d\.ts$/.test(file))) return symbol.name;
    const library = /.*\/node_modules\/((?:@[^/]+\/)?[^/]+)\//.exec(files[0] ?? '')?.[1];
    if (library === undefined) return undefined;
    if (library === 'pino') return `import('pino').${symbol.name}`;
    const qualified = this.checker
      .getFullyQualifiedName(symbol)
      .replace(/^global\./, '')
      .replace(/^Stream\./, '"stream".');
    return library === '@types/node' ? qualified.replace(/^"(?:node:)?(.*)"/, "import('node:$1')") : 'Internal';
  }

  #limited(type) {
    const { ts } = this;
    const isNamed = type.aliasSymbol !== undefined || type.symbol?.flags & ts.SymbolFlags.Interface;
    if (!isNamed) return this.structure(type);
    if (this.#expanding.includes(type) || this.#expanding.length >= MAX_DEPTH) return 'Internal';
    this.#expanding.push(type);
    const text = this.structure(type);
    this.#expanding.pop();
    return text;
  }

  #operand(type) {
    const text = this.print(type);
    return /^(\(|<|new )/.test(text) || (type.isUnion() && text.includes(' | ')) ? `(${text})` : text;
  }

  #tuple(type) {
    const { elementFlags, readonly } = type.target;
    const { Optional, Rest } = this.ts.ElementFlags;
    const elements = this.checker.getTypeArguments(type).slice(0, elementFlags.length);
    const printed = elements.map((element, index) => {
      if (elementFlags[index] & Rest) return `...Array<${this.print(element)}>`;
      return elementFlags[index] & Optional ? `(${this.print(element)})?` : this.print(element);
    });
    return `${readonly ? 'readonly ' : ''}[${printed.join(', ')}]`;
  }

  #object(type) {
    const calls = type.getCallSignatures();
    const isGenericMapping =
      type.objectFlags & this.ts.ObjectFlags.Mapped &&
      type.declaration.typeParameter.constraint.getText().startsWith('keyof') &&
      type.getProperties().length === 0;
    if (isGenericMapping) return 'Internal';
    const members = [
      ...this.properties(type).map(
        (property) => `${this.key(property)}${this.isOptional(property) ? '?' : ''}: ${this.propertyType(property)}`,
      ),
      ...this.checker
        .getIndexInfosOfType(type)
        .map((index) => `[key: ${this.print(index.keyType)}]: ${this.print(index.type)}`),
      ...type.getConstructSignatures().map((signature) => `new ${this.signature(signature, ':')}`),
    ];
    if (calls.length === 1 && members.length === 0) return this.signature(calls[0], ' =>');
    return `{ ${[...new Set(calls.map((signature) => this.signature(signature, ':'))), ...members].join('; ')} }`;
  }
}
