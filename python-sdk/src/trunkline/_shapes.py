"""Finds and removes the fields of a value that its type does not declare.

A shape is the part of a type that matters for this. It is built once, so that a call inspects no annotations.
"""

import contextlib
import copy
import dataclasses
import enum
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, cast

from . import _pydantic
from ._models import to_json

_JSON_TYPES = (dict, list, tuple, str, int, float, type(None))


@dataclasses.dataclass(frozen=True)
class Misfit:
    """Explains why no part of a value is known to be declared, so that it cannot be sent."""

    problem: str


class Search:
    """The state of one pass over a value."""

    def __init__(self) -> None:
        # Pairs of a model's name and a field that it lacks, or a `Misfit`.
        self.found: set[tuple[str, object]] = set()
        # Without these results, nested unions would take exponential time. Each entry keeps its value's ID in use.
        self.choices: dict[tuple[int, Shape], tuple[object, object, set[tuple[str, object]]]] = {}


class Shape:
    """A type without fields, and the base of the other shapes."""

    # The JSON types that can stand for this one in a union.
    forms: tuple[type, ...] = ()
    # Whether this shape or one inside it can find undeclared fields, and whether this one can.
    has_fields = False
    declares_fields = False

    def __init__(self, kind: object = None) -> None:
        self.kind = kind

    def apply(self, value: Any, search: Search) -> object:
        """Returns a value with the same JSON form, apart from removed fields. Never changes `value`."""
        return value

    def fits(self, plain: Any) -> bool:
        return True

    def members(self) -> Sequence["Shape"]:
        return (self,)


# A type that may have any fields.
ANY = Shape()
ANY.forms = (object,)


def _plain(value: object) -> Any:
    return value if isinstance(value, _JSON_TYPES) else to_json(value)


class Unknown(Shape):
    """A type that cannot be resolved. Any field of its value might be undeclared."""

    forms = (object,)
    has_fields = declares_fields = True

    def __init__(self, place: str, error: str) -> None:
        super().__init__()
        cure = "import it outside TYPE_CHECKING, or define it at the top level of a module"
        self._misfit = Misfit(f"the type of {place} cannot be resolved ({error}): {cure}")

    def apply(self, value: Any, search: Search) -> object:
        if isinstance(plain := _plain(value), dict):
            search.found.add(("", self._misfit))
        elif isinstance(plain, (list, tuple)):
            for each in plain:
                self.apply(each, search)
        return value


class Secret(Shape):
    """A secret of Pydantic, which is masked also where a dictionary stands for its model."""

    forms = (object,)
    has_fields = True

    def apply(self, value: Any, search: Search) -> object:
        return "**********" if value else value


class Prepared(Shape):
    """Params that pass through a validator, which may rename or consume keys, before their model reads them."""

    forms = (object,)

    def __init__(self, prepare: Callable[[object], object], inner: Shape) -> None:
        super().__init__()
        self._prepare, self._inner = prepare, inner
        self.has_fields = inner.has_fields

    def apply(self, value: Any, search: Search) -> object:
        self._inner.apply(value, own := Search())
        # The validator runs a second time only for params that would be refused otherwise.
        if own.found:
            with contextlib.suppress(Exception):
                prepared = self._prepare(copy.deepcopy(value))
                self._inner.apply(prepared, own := Search())
        search.found |= own.found
        return value


class Reference(Shape):
    """Stands for a recursive type while that is being built, or for the root of the RootModel `kind`."""

    has_fields = True
    target = ANY

    def apply(self, value: Any, search: Search) -> object:
        if type(value) is not self.kind:
            return self.target.apply(value, search)
        plain, is_declared = _pydantic.dump_by_declared_types(value)
        return plain if is_declared else self.target.apply(plain, search)

    def members(self) -> Sequence[Shape]:
        return self.target.members()


class Items(Shape):
    """A list, set or tuple. `first` has the shapes of a tuple's fixed positions, and `rest` that of any others.

    A named tuple has no `rest`, because its positions are fields. Its `record` applies to a value that names them.
    """

    forms = (list, tuple)

    def __init__(self, rest: Shape | None, first: Sequence[Shape] = (), record: Shape | None = None) -> None:
        super().__init__()
        self._rest, self._first, self._record = rest, first, record
        self.declares_fields = rest is None
        self.has_fields = rest is None or any(each.has_fields for each in (rest, *first))

    def apply(self, value: Any, search: Search) -> object:
        if not self.has_fields:
            return value
        if not isinstance(plain := _plain(value), (list, tuple)):
            if self._record is not None:
                return self._record.apply(value, search)
            # One item in place of the list must not reveal more than the list would.
            return _apply_records([self._rest or ANY, *self._first], value, search)
        if not self._first and self._rest is not None:
            apply = self._rest.apply
            return [apply(each, search) for each in plain]
        first = [shape.apply(each, search) for shape, each in zip(self._first, plain, strict=False)]
        if self._rest is not None:
            return first + [self._rest.apply(each, search) for each in plain[len(first) :]]
        if len(plain) > len(first):
            search.found.add(("a tuple", len(first)))
        return first


class Values(Shape):
    """A dictionary with any keys."""

    forms = (dict,)

    def __init__(self, item: Shape) -> None:
        super().__init__()
        self._item = item
        self.has_fields = item.has_fields

    def apply(self, value: Any, search: Search) -> object:
        if not self.has_fields:
            return value
        is_item = type(value) is not dict and any(
            each.kind in type(value).__mro__[:-1] for each in self._item.members()
        )
        if is_item or not isinstance(value := _plain(value), dict):
            return _apply_records([self._item], value, search)
        return {key: self._item.apply(each, search) for key, each in value.items()}


@dataclasses.dataclass
class Field:
    # The name and the aliases.
    names: Collection[str]
    shape: Shape = ANY
    is_required: bool = False
    literals: Sequence[object] = ()

    def fits(self, plain: Mapping[str, object]) -> bool:
        given = [_literal(plain[name]) for name in self.names if name in plain]
        if not given:
            return not self.is_required
        return not self.literals or given[0] in map(_literal, self.literals)


def _literal(value: object) -> object:
    return value.value if isinstance(value, enum.Enum) else value


class Record(Shape):
    """A dataclass, a Pydantic model or a TypedDict. An open one allows further keys."""

    forms = (dict,)
    has_fields = declares_fields = True

    def __init__(
        self, kind: object, fields: Sequence[Field], *, is_open: bool = False, is_generic: bool = False
    ) -> None:
        super().__init__(kind)
        self._title = getattr(kind, "__name__", "a TypedDict")
        self._fields = fields
        self._is_open = is_open
        self._names = {name for each in fields for name in each.names}
        self._nested = {name: each.shape for each in fields for name in each.names if each.shape.has_fields}
        # Pydantic itself serializes the fields of a model by their declared types, but an instance of a generic
        # dataclass does not know its type arguments.
        self._is_serialized = _pydantic.is_model(kind) and not is_generic
        self._is_dataclass = (
            dataclasses.is_dataclass(kind)
            and not (_pydantic.is_model(kind) or issubclass(cast(type, kind), _JSON_TYPES))
            and self._names == {each.name for each in dataclasses.fields(kind)}
        )
        self._exact = None if self._nested else kind
        self._required = [each.names for each in fields if each.is_required]

    def fits(self, plain: Any) -> bool:
        return all(each.fits(plain) for each in self._fields)

    def apply(self, value: Any, search: Search) -> object:
        if (kind := type(value)) is self._exact:
            return value
        if kind is self.kind and self._is_dataclass:
            # An instance of the declared class has no other fields, so only its nested values can lose any.
            fields: Any = to_json(value)
            for name, shape in self._nested.items():
                fields[name] = shape.apply(fields[name], search)
            return fields
        is_model = kind is not dict and _pydantic.is_model(kind)
        is_checked = is_model and bool(self._nested)
        plain, is_declared = _pydantic.dump_by_declared_types(value) if is_checked else (_plain(value), False)
        if is_declared and self._is_serialized and kind is self.kind:
            return plain
        if not isinstance(plain, dict):
            return self._apply_to_other(plain, search)
        extra, nested = set() if self._is_open else plain.keys() - self._names, self._nested
        if is_model:
            extra, nested = self._compare_model(kind, plain, extra, is_declared=is_declared)
        if extra:
            search.found.update([(self._title, name) for name in extra])
            plain = {name: each for name, each in plain.items() if name not in extra}
            if lack := self._lack(plain, is_model=is_model):
                problem = f"a {kind.__name__} {lack} of {self._title}: correct the handler or its annotation"
                search.found.add((self._title, Misfit(problem)))
        if not nested:
            return plain
        return {name: nested[name].apply(each, search) if name in nested else each for name, each in plain.items()}

    def _lack(self, kept: dict[str, Any], *, is_model: bool) -> str | None:
        """Describes what a trimmed value lacks. The removed fields may have held that data under other names."""
        if not kept:
            return "has none of the fields"
        # Another model may send a field under its own alias.
        missing = (names for names in self._required if not is_model and kept.keys().isdisjoint(names))
        return next((f"has undeclared fields in place of the field {min(names)!r}" for names in missing), None)

    def _apply_to_other(self, plain: Any, search: Search) -> object:
        """A named tuple or a list in place of the record must not reveal more than the record would."""
        if hasattr(plain, "_asdict"):
            return self.apply(plain._asdict(), search)
        return [self.apply(each, search) for each in plain] if isinstance(plain, (list, tuple)) else plain

    def _compare_model(
        self, kind: type, plain: dict[str, Any], extra: set[str], *, is_declared: bool
    ) -> tuple[set[str], dict[str, Shape]]:
        """Matches the fields of another Pydantic model, which may send a declared field under its own alias."""
        declared = _pydantic.sent_fields(self.kind) if self._is_serialized and is_declared else {}
        nested = dict(self._nested)
        for name, (sent, hint) in _pydantic.sent_fields(kind).items():
            if name in self._names:
                extra.discard(sent)
                is_same = name in declared and declared[name][1] == hint
                nested[sent] = ANY if is_same else self._nested.get(name, ANY)
            elif sent in plain and sent not in self._names:
                extra.add(sent)
        return extra, nested


class Choice(Shape):
    """A union. An instance belongs to its nearest class, and another value to the member that keeps most of it."""

    def __init__(self, members: Sequence[Shape]) -> None:
        super().__init__()
        self._members = members
        self.has_fields = any(each.has_fields for each in members)

    def members(self) -> Sequence[Shape]:
        return [each for member in self._members for each in member.members()]

    def apply(self, value: Any, search: Search) -> object:
        if not self.has_fields or value is None:
            return value
        members = self.members()
        for base in type(value).__mro__:
            if candidates := [each for each in members if each.kind is base]:
                break
        else:
            value = _plain(value)
            candidates = [each for each in members if isinstance(value, each.forms)]
            if len(candidates) > 1:
                candidates = [each for each in candidates if each.fits(value)] or candidates
            elif not candidates and isinstance(value, (dict, list, tuple)):
                candidates = [each for each in members if each.has_fields]
        if len(candidates) > 1:
            return self._apply_best(candidates, value, search)
        return candidates[0].apply(value, search) if candidates else value

    def _apply_best(self, candidates: Sequence[Shape], value: object, search: Search) -> object:
        if (key := (id(value), self)) not in search.choices:
            before, results = search.found, []
            for each in candidates:
                search.found = set()
                results.append((value, each.apply(value, search), search.found))
                if not search.found:
                    break
            search.found = before
            search.choices[key] = min(results, key=lambda each: len(each[2]))
        _, result, found = search.choices[key]
        search.found |= found
        return result


def _apply_records(shapes: Sequence[Shape], value: object, search: Search) -> object:
    """Applies the items of a container to a value of another form. Inner containers could recurse without end."""
    records = [each for shape in shapes for each in shape.members() if isinstance(each, (Record, Unknown))]
    return Choice(records).apply(value, search)
