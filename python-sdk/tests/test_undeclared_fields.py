"""Params that a model ignores, and fields beyond a return type."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import date
from typing import Annotated, Any, Generic, Literal, NamedTuple, TypedDict, TypeVar

import pytest
from support import PLAIN, in_loop

import trunkline
from trunkline import Request, Response, TrunklineError
from trunkline._content import encode_body
from trunkline._handlers import Handler
from trunkline._params import encode_params

T = TypeVar("T")


@dataclass(frozen=True)
class User:
    name: str


@dataclass(frozen=True)
class Stored(User):
    secret: str


@dataclass
class Page(Generic[T]):
    items: list[T]
    next: "Page[T] | None" = None


class Pair(NamedTuple):
    number: int
    user: User


class Public(TypedDict):
    kind: Literal["public"]


class Private(TypedDict):
    kind: Literal["private"]
    secret: str


class Left(TypedDict):
    child: "Left | Right | None"


class Right(Left):
    pass


ADA, SHORT, FULL = Stored("ada", "x"), {"name": "ada"}, {"name": "ada", "secret": "x"}


def handlers(**annotations):
    def function(value=None):
        return value

    function.__annotations__ = annotations
    return [Handler(range(1, 2), function, raw=False, is_strict=each) for each in (False, True)]


def check_response(caplog, hint, value, expected):
    lenient, strict = (each.undeclared for each in handlers(**{"return": hint}))
    whole = encode_body(value)
    assert json.loads(encode_body(strict.check_response(1, value, is_yielded=False))[1]) == expected
    for _ in range(2):
        assert encode_body(lenient.check_response(1, value, is_yielded=False)) == whole
    assert ["'secret' is sent" in each for each in caplog.messages] == [True] * (json.loads(whole[1]) != expected)


def check_params(caplog, hint, value, ignored):
    lenient, strict = handlers(value=hint)
    request = Request(1, encode_params({"value": value}))
    assert lenient.bind(request)() == lenient.bind(request)()
    assert [f"{ignored!r} is ignored" in each for each in caplog.messages] == [True] * bool(ignored)
    if ignored:
        with pytest.raises(TrunklineError, match=f"PARAMS_INVALID: the param {ignored!r}"):
            strict.bind(request)
    else:
        strict.bind(request)


@pytest.mark.parametrize(
    "case",
    [
        (User, ADA, SHORT),
        (User, FULL, SHORT),
        ("User | None", ADA, SHORT),
        (Awaitable[Annotated[User, {}]], ADA, SHORT),
        (Iterable[User], [ADA, User("ada")], [SHORT, SHORT]),
        (set[User], {ADA}, [SHORT]),
        (tuple[User, Stored], (ADA, ADA), [SHORT, FULL]),
        (Mapping[int, tuple[User, ...]], {1: (ADA,)}, {"1": [SHORT]}),
        (Pair, Pair(1, ADA), [1, SHORT]),
        (Page[User], Page([], Page([ADA])), {"items": [], "next": {"items": [SHORT], "next": None}}),
        (Public | Private, {"kind": "public", "secret": "x"}, {"kind": "public"}),
        (User | dict, ADA, SHORT),
        (User | dict, FULL, FULL),
        (User | Stored, ADA, FULL),
        (list[User] | list[Stored], [ADA], [FULL]),
        (User, date(2030, 1, 2), "2030-01-02"),
        (Any, ADA, FULL),
        (None, ADA, FULL),
    ],
)
def test_fields_beyond_the_return_type(caplog, case):
    check_response(caplog, *case)


@pytest.mark.parametrize(
    "case",
    [
        (User, FULL, "secret"),
        (User, SHORT, None),
        (dict[str, list[User | None]], {"a": [None, FULL], "b": [FULL]}, "secret"),
        (Page[Pair], {"items": [[1, FULL]]}, "secret"),
        (list[User | Stored], [FULL], None),
        (Page[Public], {"items": [{"kind": "public", "more": 1}]}, None),
    ],
)
def test_ignored_params(caplog, case):
    check_params(caplog, *case)


def test_nested_unions_take_linear_time(caplog):
    value, expected = {"child": None, "secret": "x"}, {"child": None}
    for _ in range(50):
        value, expected = {"child": value}, {"child": expected}
    check_response(caplog, Left, value, expected)


def test_warnings_are_escaped_and_bounded(caplog):
    lenient, _ = handlers(value=User)
    for number in range(2000):
        lenient.bind(Request(1, encode_params({**SHORT, f"{number}\n\x1b%s" + "x" * 1000: 1})))
    assert len(caplog.messages) == 32
    assert all(each.isprintable() and len(each) < 250 for each in caplog.messages)


def test_an_unresolvable_return_type_is_logged_only_with_the_option(caplog):
    for count, handler in enumerate(handlers(**{"return": "Missing"})):
        assert handler.undeclared.check_response(1, ADA, is_yielded=False) is ADA
        assert caplog.text.count("cannot be resolved") == count


@pytest.mark.parametrize("is_strict", [False, True])
@in_loop
async def test_the_option_applies_to_every_style_of_handler(address, n, caplog, is_strict):
    def plain(user: User) -> User:
        return ADA

    async def asynchronous(user: User) -> User:
        return Response(ADA, key="a")

    def generator(user: User) -> Iterator[User]:
        yield ADA

    async def async_generator(user: User) -> AsyncIterator[User | trunkline.Live]:
        yield trunkline.Live()
        yield ADA

    async with trunkline.connect(address, strict_models=is_strict) as client:
        for handler in (plain, asynchronous, generator, async_generator):
            client.provide(PLAIN + n)(handler)
            assert (await client.request(PLAIN + n, SHORT)).json() == (SHORT if is_strict else FULL)
            [result] = await asyncio.gather(client.request(PLAIN + n, FULL), return_exceptions=True)
            assert result.code == ("PARAMS_INVALID" if is_strict else PLAIN + n)
            client.withdraw(PLAIN + n)
    assert caplog.text.count("'secret'") == (0 if is_strict else 8)
