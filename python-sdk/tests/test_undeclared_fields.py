"""Params that a model does not declare, and fields beyond a return type."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import date
from typing import Annotated, Any, ClassVar, Generic, Literal, NamedTuple, TypedDict, TypeVar

import pytest
from support import KEYED, PLAIN, in_loop, until

import trunkline
from trunkline import ProvidedTable, Request, Response, TrunklineError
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


class Users(list[T]):
    pass


class Row(NamedTuple):
    name: str
    secret: str


class Name(NamedTuple):
    name: str


@dataclass
class Team:
    lead: "Missing"  # noqa: F821


@dataclass
class Tolerant:
    __pydantic_config__: ClassVar = {"extra": "allow"}
    name: str


Nested = User | list["Nested"]
Lists = int | list["Lists"]
Maps = int | dict[str, "Maps"]
ADA, SHORT, FULL = Stored("ada", "x"), {"name": "ada"}, {"name": "ada", "secret": "x"}


def handler_with(**annotations):
    def function(value=None):
        return value

    function.__annotations__ = annotations
    return Handler(range(1, 2), function, raw=False)


def body_of(value):
    return encode_body(value.body if isinstance(value, Response) else value)[1]


def check_response(caplog, hint, value, expected):
    whole = body_of(value)
    assert json.loads(body_of(handler_with(**{"return": hint}).undeclared.returned(value))) == expected
    assert json.loads(body_of(handler_with(**{"return": AsyncIterator[hint]}).undeclared.yielded(value))) == expected
    assert json.loads(body_of(handler_with(value=ProvidedTable[hint]).undeclared.row(value))) == expected
    assert (body_of(value), caplog.messages) == (whole, [])


def check_params(caplog, hint, value, undeclared):
    handler, request = handler_with(value=hint), Request(1, encode_params({"value": value}))
    if undeclared:
        with pytest.raises(TrunklineError, match=f"PARAMS_INVALID: the param {undeclared!r}"):
            handler.bind(request)
    else:
        handler.bind(request)
    assert caplog.messages == []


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
        (Name, FULL, SHORT),
        (Pair, {"number": 1, "user": FULL}, {"number": 1, "user": SHORT}),
        (Page[User], Page([], Page([ADA])), {"items": [], "next": {"items": [SHORT], "next": None}}),
        (Public | Private, {"kind": "public", "secret": "x"}, {"kind": "public"}),
        (User | dict, ADA, SHORT),
        (User | dict, FULL, FULL),
        (User | Stored, ADA, FULL),
        (list[User] | list[Stored], [ADA], [FULL]),
        (User, date(2030, 1, 2), "2030-01-02"),
        (Any, ADA, FULL),
        (None, ADA, FULL),
        (Users[User], [ADA], [SHORT]),
        (Nested, [[[[ADA]]]], [[[[SHORT]]]]),
        (Name, Row("ada", "x"), ["ada"]),
        (tuple[User], (ADA, ADA), [SHORT, SHORT]),
        (Nested, 1, 1),
        (Lists, [{"a": 1}, ADA, 1], [{"a": 1}, FULL, 1]),
        (Page[Lists], Page([[1, {"a": 1}]]), {"items": [[1, {"a": 1}]], "next": None}),
        (Page[Maps], Page([{"a": [1]}]), {"items": [{"a": [1]}], "next": None}),
        (tuple[int, *tuple[User, ...]], (1, ADA, ADA), [1, SHORT, SHORT]),
        (Response[User], Response(ADA), SHORT),
        (Response[User], ADA, SHORT),
        (Response[list[User]] | None, Response([FULL]), [SHORT]),
        (Response[User], Response(json.dumps(FULL), json=True), SHORT),
        (Response, Response[User](ADA), SHORT),
        (Response, Response(ADA), FULL),
        (User | Response, Response(ADA), SHORT),
        (User | Response, Response(FULL), FULL),
        (User | Response, FULL, SHORT),
        # The value has another form than its type.
        (User, [ADA], [SHORT]),
        (User, Row("ada", "x"), SHORT),
        (User | int, [ADA], [SHORT]),
        (list[User], ADA, SHORT),
        (dict[str, User], [ADA], [SHORT]),
        (dict[str, User], ADA, SHORT),
    ],
)
def test_fields_beyond_the_return_type(caplog, case):
    check_response(caplog, *case)


@pytest.mark.parametrize(
    "case",
    [
        (User, FULL, "secret"),
        (User, SHORT, None),
        (Tolerant, FULL, None),
        (dict[str, list[User | None]], {"a": [None, FULL], "b": [FULL]}, "secret"),
        (Page[Pair], {"items": [[1, FULL]]}, "secret"),
        (list[User | Stored], [FULL], None),
        (Page[Public], {"items": [{"kind": "public", "more": 1}]}, None),
    ],
)
def test_undeclared_params(caplog, case):
    check_params(caplog, *case)


def test_nested_unions_take_linear_time(caplog):
    value, expected = {"child": None, "secret": "x"}, {"child": None}
    for _ in range(50):
        value, expected = {"child": value}, {"child": expected}
    check_response(caplog, Left, value, expected)


def test_a_refusal_escapes_and_shortens_the_name():
    with pytest.raises(TrunklineError) as refusal:
        handler_with(value=User).bind(Request(1, encode_params({**SHORT, "\n\x1b%s" + "x" * 1000: 1})))
    assert (refusal.value.message.isprintable(), len(refusal.value.message) < 250) == (True, True)


def test_a_generator_may_be_annotated_with_the_type_of_its_items():
    assert handler_with(**{"return": User}).undeclared.yielded(ADA) == SHORT


def test_encoded_json_without_undeclared_fields_keeps_its_text():
    text = '{"name": 0.12345678901234567890}'
    assert handler_with(**{"return": User}).undeclared.returned(Response(text, json=True)).body == text


@pytest.mark.parametrize(("hint", "value"), [("Missing", ADA), ("list[Missing]", [[FULL]]), (Team, Team(ADA))])
def test_no_fields_are_sent_for_a_type_that_cannot_be_resolved(hint, value):
    checks = handler_with(**{"return": hint}).undeclared
    with pytest.raises(TrunklineError, match=r"BODY_INVALID: .* cannot be resolved .*'Missing'.*TYPE_CHECKING"):
        checks.returned(value)
    assert checks.returned([1, "a"]) == [1, "a"]


def test_the_type_of_a_table_needs_no_import_of_the_sdk():
    scope = {"User": User}
    exec("def function(table: 'ProvidedTable[User]'): pass", scope)
    assert Handler(range(1, 2), scope["function"], raw=False, takes_table=True).undeclared.row(ADA) == SHORT


@dataclass
class Door:
    is_open: bool = False


@pytest.mark.parametrize("hint", [User, Door, Name])
def test_a_value_without_any_declared_field_fails_instead_of_arriving_empty(hint):
    with pytest.raises(TrunklineError, match=f"BODY_INVALID: a dict has none of the fields of {hint.__name__}"):
        handler_with(**{"return": hint}).undeclared.returned({"data": SHORT})


def test_a_value_with_a_required_field_under_another_name_fails_instead_of_losing_it():
    with pytest.raises(TrunklineError, match="undeclared fields in place of the field 'secret' of Stored"):
        handler_with(**{"return": Stored}).undeclared.returned({"name": "ada", "Secret": "x"})


def test_the_user_that_the_dispatcher_adds_need_not_be_declared():
    @dataclass
    class Own:
        user: str
        folder: str

    def bound(hint, *, is_per_user=True, **params):
        request = Request(1, encode_params({**params, "user": "ada"}))
        return handler_with(value=hint).bind(request, is_per_user=is_per_user)[0]()

    assert [bound(User, name="a"), bound(User | Own, name="a")] == [User("a"), User("a")]
    assert bound(User | Own, folder="a") == Own("ada", "a")
    with pytest.raises(TrunklineError, match="PARAMS_INVALID: the param 'user'"):
        bound(User, is_per_user=False, name="a")


def test_the_checks_cannot_be_switched_off(address):
    trunkline.sync.connect(address, strict_models=True).close()
    with pytest.raises(TrunklineError, match="OPTION_INVALID: strict_models=False is not supported: delete it"):
        trunkline.sync.connect(address, strict_models=False)


@in_loop
async def test_the_checks_apply_to_every_style_of_handler(address, n):
    def plain(user: User) -> User:
        return ADA

    async def asynchronous(user: User) -> User:
        return Response(ADA, key="a")

    def generator(user: User) -> Iterator[User]:
        yield ADA

    async def async_generator(user: User) -> AsyncIterator[Response[User] | trunkline.Live]:
        yield trunkline.Live()
        yield Response(ADA, key="a")

    async with trunkline.connect(address) as client:
        for handler in (plain, asynchronous, generator, async_generator):
            client.provide(PLAIN + n)(handler)
            assert (await client.request(PLAIN + n, SHORT)).json() == SHORT
            [result] = await asyncio.gather(client.request(PLAIN + n, FULL), return_exceptions=True)
            assert result.code == "PARAMS_INVALID"
            client.withdraw(PLAIN + n)


@in_loop
async def test_the_checks_apply_to_commands(start_dispatcher):
    services = [{"code": 1, "serves": "commands", "deadline": "1m"}]
    async with trunkline.connect(start_dispatcher(services=services).address) as client:

        @client.provide(1)
        def create(user: User) -> User:
            return ADA

        assert (await trunkline.command(client, 1, SHORT)).json() == SHORT
        with pytest.raises(TrunklineError, match="PARAMS_INVALID"):
            await trunkline.command(client, 1, FULL)


@in_loop
async def test_rows_have_only_declared_fields_and_may_be_keyed_by_others(address, n):
    @dataclass
    class Reading:
        value: float

    async def users(table: ProvidedTable[User | Reading]):
        await table.replace([ADA], key=lambda row: row.secret)
        table.set("b", FULL, tag="t")
        table.set("c", {"value": float("nan"), "secret": "x"})

    async with trunkline.connect(address) as client:
        client.provide_table(KEYED + n)(users)
        async with client.table(KEYED + n) as seen:
            await until(lambda: len(seen) == 3)
            assert seen == {"x": SHORT, "b": SHORT, "c": {"value": None}}
