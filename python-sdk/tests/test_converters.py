"""Compares the converters with `reference_models`, on random types and on bodies that nearly fit them."""

import dataclasses
import enum
import importlib.util
import json
import logging
import operator
import random
import sys
import typing
from collections.abc import Mapping, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import reduce
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, NotRequired, TypedDict, TypeVar
from uuid import UUID

import pytest
import reference_models as reference

from trunkline import Message, _converters, _models, _shapes, _type_shapes
from trunkline._content import encode_body
from trunkline._errors import warn_once

pydantic = importlib.import_module("pydantic") if importlib.util.find_spec("pydantic") else None
T = TypeVar("T")


class Color(enum.Enum):
    RED = "red"
    ONE = 1


@dataclasses.dataclass
class Tree:
    value: Decimal
    children: "list[Tree]" = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class Box(Generic[T]):
    item: T
    inner: "Box[list[T]] | None" = None


@dataclasses.dataclass
class Checked:
    count: int
    double: int = dataclasses.field(init=False, default=0)

    def __post_init__(self):
        if self.count < 0:
            raise ValueError("count is negative")
        self.double = 2 * self.count


class Raw(str):
    """A number that is written as it is."""


NUMBERS = ["0", "-1", "7", "1.0", "1.10", "-0.0", "2e3", "1E400", "1e-400", "0.30000000000000004", "NaN"]
NUMBERS += ["9007199254740993", "12345678901234567890", "0.1234567890123456789012", "1234567890.12345678901e2"]
TEXTS = ["", "red", "a", "b", "1", "01", "1.5", "true", "é", "1234567890123456789", "5e123", "\ud800"]
LEAVES = {
    str: TEXTS,
    int: [Raw(each) for each in ("0", "7", "-1", "2.0", "12345678901234567890")],
    float: list(map(Raw, NUMBERS)),
    Decimal: [*map(Raw, NUMBERS), "1.50"],
    bool: [True, False],
    type(None): [None],
    datetime: ["2030-01-02T03:04:05.120Z", "2030-01-02"],
    date: ["2030-01-02"],
    time: ["03:04:05"],
    timedelta: ["P1DT2.5S", "-PT1H"],
    UUID: ["123e4567-e89b-12d3-a456-426614174000"],
    Color: ["red", 1],
    Literal["a"]: ["a"],
    Literal["b", 1, Color.RED]: ["b", 1, True, "red"],
    NewType("Count", int): [3],
    Any: [{"a": [Raw("0.1234567890123456789012")]}, 1],
    complex: [1],
    Checked: [{"count": 1}, {"count": -1}, {"count": 2, "double": 4}, {"count": 2, "double": 5}],
    Tree: [{"value": 1}, {"value": "1", "children": [{"value": Raw("0.1234567890123456789012"), "children": []}]}],
    Box[date]: [{"item": "2030-01-02"}, {"item": "2030-01-02", "inner": {"item": [[]]}}],
}
if sys.version_info >= (3, 12):
    exec("type Nested = list[Nested] | date", scope := {"date": date})
    LEAVES[scope["Nested"]] = ["2030-01-02", [["2030-01-02"], []]]
ANYTHING = [each for values in LEAVES.values() for each in values] + [[], {}]


class Types:
    """Makes pairs of a type and a function that returns a JSON value for it."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.count = 0

    def make(self, depth, *, kinds=None):
        kinds = kinds or ["leaf", "list", "tuple", "dictionary", "union", "union", "record", "record", "annotated"]
        hint, sample = getattr(self, self.random.choice(kinds) if depth > 0 else "leaf")(depth - 1)
        return hint, lambda: self.random.choice(ANYTHING) if self.random.random() < 0.04 else sample()

    def leaf(self, _):
        hint = self.random.choice(list(LEAVES))
        return hint, lambda: self.random.choice(LEAVES[hint])

    def list(self, depth):
        item, sample = self.make(depth)
        hint = self.random.choice([list[item], list[item], Sequence[item], tuple[item, ...], set[item]])
        return hint, lambda: [sample() for _ in range(self.random.randrange(3))]

    def tuple(self, depth):
        (one, first), (other, second) = self.make(depth), self.make(depth)
        hint = self.random.choice([tuple[one, other], NamedTuple("Pair", [("one", one), ("other", other)])])
        return hint, lambda: [first(), second()]

    def dictionary(self, depth):
        item, sample = self.make(depth)
        key = self.random.choice([str, str, str, int, float, bool, Color, int | str])
        hint = self.random.choice([dict, dict, Mapping])[key, item]
        return hint, lambda: {self.random.choice([*TEXTS, "1", "20"]): sample() for _ in range(2)}

    def union(self, depth):
        kinds = self.random.choice([None, ["record"]])
        members = [self.make(depth, kinds=kinds) for _ in range(self.random.randint(1, 3))]
        members += [(None, lambda: None)] * (len(members) == 1 or self.random.random() < 0.3)
        hints = [hint for hint, _ in members]
        hint = operator.getitem(typing.Union, tuple(hints)) if self.random.random() < 0.3 else reduce(either, hints)
        return hint, lambda: self.random.choice(members)[1]()

    def annotated(self, depth):
        hint, sample = self.make(depth)
        return Annotated[hint, "a note"], sample

    def record(self, depth):
        self.count += 1
        fields = {name: self.make(depth) for name in self.random.sample("abc", self.random.randint(1, 3))}
        if self.random.random() < 0.5:
            tag = self.random.choice("xyz")
            fields = dict(self.random.sample([*fields.items(), ("t", (Literal[tag], lambda: tag))], len(fields) + 1))
        hints = {name: hint for name, (hint, _) in fields.items()}
        optional = {name for name in hints if self.random.random() < 0.3}
        hint = self.record_type(f"Record{self.count}", hints, optional)
        return (
            hint,
            lambda: (
                {name: sample() for name, (_, sample) in fields.items() if self.random.random() < 0.93}
                | ({"extra": 1} if self.random.random() < 0.2 else {})
            ),
        )

    def record_type(self, title, hints, optional):
        style = self.random.choice(["dataclass", "dataclass", "typed", *(["model"] * 3 if pydantic else [])])
        if style == "typed":
            return TypedDict(title, {name: NotRequired[t] if name in optional else t for name, t in hints.items()})
        if style == "model":
            fields = {name: (hint, None if name in optional else ...) for name, hint in hints.items()}
            try:
                return pydantic.create_model(title, __config__={"strict": self.random.random() < 0.3}, **fields)
            except (pydantic.PydanticUserError, RecursionError):
                pass
        default = {name: {"default": None} if name in optional else {} for name in hints}
        fields = [(name, hint, dataclasses.field(**default[name])) for name, hint in hints.items()]
        return dataclasses.make_dataclass(title, fields, kw_only=True)


def either(one, other):
    return one if one is type(None) and other is None else one | other


def text_of(value):
    if isinstance(value, dict):
        return "{" + ",".join(f"{json.dumps(name)}: {text_of(each)}" for name, each in value.items()) + "}"
    if isinstance(value, list):
        return "[" + " ,".join(map(text_of, value)) + "]"
    return value if isinstance(value, Raw) else json.dumps(value)


def outcome(caplog, function, *args):
    """Returns the result, and a description of it or of the error, with the warnings."""
    warn_once.cache_clear()
    caplog.clear()
    try:
        result = function(*args)
        # The order of a set depends on the identity of its NaNs.
        return [result], (sorted(repr(result)) if "nan" in repr(result).lower() else repr(result), caplog.messages)
    except Exception as error:
        return [], (type(error), str(error), type(error.__cause__), caplog.messages)


def read(body, hint):
    return Message((), b"", body).json(hint)


def written(value, default):
    return json.dumps(value, default=default, skipkeys=True)


@pytest.mark.parametrize("seed", range(4))
def test_converters_agree_with_the_reference_in_results_errors_and_warnings(seed, caplog):
    caplog.set_level(logging.WARNING)
    types, accepted, total = Types(seed), 0, 0
    for _ in range(150):
        hint, sample = types.make(types.random.randint(1, 3))
        for _ in range(12):
            body = text_of(sample()).encode()[: None if types.random.random() < 0.98 else -1]
            results, expected = outcome(caplog, reference.read, body, hint)
            assert outcome(caplog, read, body, hint)[1] == expected, (hint, body)
            total, accepted = total + 1, accepted + len(results)
            for each in results:
                expected = outcome(caplog, written, each, reference.to_json)[1]
                assert outcome(caplog, written, each, _models.to_json)[1] == expected, each
    assert 0.3 < accepted / total < 0.9


def test_the_order_of_a_union_matters_although_the_types_are_equal():
    assert read(b'["2030-01-02"]', list[date | str]) == [date(2030, 1, 2)]
    assert read(b'["2030-01-02"]', list[str | date]) == ["2030-01-02"]


def test_a_type_without_a_hash_is_converted():
    assert read(b'["2030-01-02"]', list[Annotated[date, {"unit": "day"}]]) == [date(2030, 1, 2)]


def test_annotations_are_inspected_once_for_each_type(monkeypatch):
    body = b'[{"value":1,"children":[{"value":2}]}]'
    expected = read(body, list[Tree])
    monkeypatch.setattr(_converters, "_build", None)
    assert read(body, list[Tree]) == expected


def test_an_instance_of_the_declared_class_loses_the_fields_of_a_nested_subclass():
    @dataclasses.dataclass
    class Private(Tree):
        secret: str = "hidden"

    shape = _type_shapes.response_shapes(Tree, {}, is_yielded=False).bare
    tree = Tree(Decimal(1), [Private(Decimal(2))])
    sent = encode_body(shape.apply(tree, _shapes.Search()))[1]
    assert sent == b'{"value":"1","children":[{"value":"2","children":[]}]}'
    assert type(tree.children[0]) is Private
