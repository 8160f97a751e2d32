"""Dataclasses, dates and other typed values as bodies and params."""

from __future__ import annotations

import enum
import functools
import sys
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Generic, Literal, NamedTuple, NotRequired, TypedDict, TypeVar
from uuid import UUID

import pytest
from support import PLAIN, QUEUE, in_loop

import trunkline
from trunkline import Message, Publication, Request, Response, TrunklineError
from trunkline._content import encode_body
from trunkline._errors import warn_once
from trunkline._handlers import Handler
from trunkline._params import encode_params

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from fractions import Fraction

T = TypeVar("T")


class Side(enum.Enum):
    BUY = "buy"


@dataclass(frozen=True)
class Line:
    price: Decimal
    weight: float = 1.0


@dataclass
class Order:
    id: UUID
    side: Side
    placed: datetime
    lines: Sequence[Line]
    due: dict[int, tuple[date, bool]] = field(default_factory=dict)
    parent: Order | None = None


@dataclass
class Page(Generic[T]):
    items: list[T]


@dataclass
class Query:
    symbol: str
    since: datetime | None = None


NOON = datetime(2030, 1, 2, 12, 0, 0, 500, UTC)
PARENT = Order(UUID(int=1), Side.BUY, datetime(2030, 1, 1), [])
ORDER = Order(UUID(int=2), Side.BUY, NOON, [Line(Decimal("0.10"))], {7: (NOON.date(), True)}, PARENT)


def received(body):
    return Message((), b"", encode_body(body)[1])


def call(function, params):
    return Handler(range(1, 2), function, raw=False).bind(Request(1, encode_params(params)))[0]()


@in_loop
async def test_a_dataclass_travels_as_params_response_and_queue_message(address, n):
    async with trunkline.connect(address) as client, client.consumer(QUEUE + n, group="g") as consumer:

        @client.provide(PLAIN + n)
        async def latest(query: Query) -> Order:
            assert query == Query("A", NOON)
            return ORDER

        assert (await client.request(PLAIN + n, Query("A", NOON))).json(Order) == ORDER
        await client.publish(QUEUE + n, Publication(ORDER, tag="t"), key="k")
        message = await consumer.receive()
        assert (message.json(Order), message.is_json, message.tag, message.key) == (ORDER, True, "t", "k")
        assert message.json()["placed"] == "2030-01-02T12:00:00.000500+00:00"


@pytest.mark.parametrize(
    ("value", "kind"),
    [
        (NOON, datetime),
        (-timedelta(400, 5, 6), timedelta),
        ({1: 2}, dict[int, int]),
        ({NOON.date(): [{UUID(int=1): Side.BUY}]}, dict[date, list[dict[UUID, Side]]]),
        ({1, 2}, set[int]),
        ([ORDER], list[Order]),
        (Page([PARENT]), Page[Order]),
        (None, Order | None),
        (1, float | int),
    ],
)
def test_a_value_survives_a_round_trip(value, kind):
    assert repr(received(value).json(kind)) == repr(value)


def test_json_from_other_languages_is_converted():
    assert received({"price": 1, "weight": 2, "new": 0}).json(Line) == Line(Decimal(1), 2.0)
    assert received(b'"2030-01-02T12:00:00.000Z"').json(datetime) == NOON.replace(microsecond=0)
    assert received(b'"P1Y2DT3H0.5S"').json(timedelta) == timedelta(days=367, hours=3, seconds=0.5)
    assert received(None).json() is None


@pytest.mark.parametrize(
    ("body", "problem"),
    [
        ({"items": [{}]}, "items.0.price: is missing"),
        ({"items": [{"price": "x"}]}, "items.0.price: must be of type Decimal"),
        ({"items": [{"price": 1, "weight": True}]}, "items.0.weight: must be of type float"),
        ({"items": {}}, "items: must be of type list"),
        (None, "must be of type Page"),
    ],
)
def test_a_body_that_does_not_fit_names_the_field(body, problem):
    with pytest.raises(TrunklineError, match=f"BODY_INVALID: the body is invalid: {problem}"):
        received(body).json(Page[Line])


@pytest.mark.parametrize(
    "body",
    [
        {(1, 2): 3},
        {UUID(int=1): 1, str(UUID(int=1)): 2},
        [{1: "a", "1": "b"}],
        {None: 1, "null": 2},
        iter([1]),
        Line,
        object(),
        [b"bytes"],
        {float("nan"): 1},
        Response(1),
        [Publication(1)],
    ],
)
def test_a_body_without_a_faithful_encoding_is_rejected(body):
    with pytest.raises(TrunklineError, match="BODY_INVALID"):
        encode_body(body)


def test_nan_and_infinities_become_null_with_one_warning(caplog):
    warn_once.cache_clear()
    body = [Line(Decimal(1), float("nan")), {"rate": float("-inf")}]
    assert received(body).json() == [{"price": "1", "weight": None}, {"rate": None}]
    assert caplog.text.count("is sent as null") == 1


def test_params_are_converted_to_their_annotations():
    def several(at: datetime, lines: list[Line], plain: list[str], other: Any = None):
        return at, lines, plain

    def single(query: Query):
        return query

    assert call(several, {"at": NOON, "lines": [{"price": "1"}], "plain": [1]}) == (NOON, [Line(Decimal(1))], [1])
    assert call(single, {"symbol": "A"}) == call(single, {"query": Query("A")}) == Query("A")
    with pytest.raises(TrunklineError, match=r"PARAMS_INVALID: .* since: must be of type"):
        call(single, {"symbol": "A", "since": "soon"})


def test_a_type_that_cannot_be_resolved_does_not_affect_other_params(caplog):
    def order(side: Literal["buy"], lots: int, ratio: Fraction = 1) -> Iterator[Fraction]:
        return lots

    class Orders:
        def __call__(self, side: Literal["buy"], lots: int) -> Fraction:
            return lots

    @functools.wraps(order)
    def wrapper(**params):
        return order(**params)

    for handler in (order, functools.partial(order, ratio=2), Orders(), Orders().__call__, wrapper):
        assert call(handler, {"side": "buy", "lots": 7}) == 7
        with pytest.raises(TrunklineError, match="'lots' must be of type int"):
            call(handler, {"side": "buy", "lots": "7"})
    assert "the param 'ratio'" in caplog.text


def test_annotations_that_python_evaluates_lazily_are_checked():
    # Python 3.14 needs no quotes around names that do not exist at run time.
    quote = "" if sys.version_info >= (3, 14) else '"'
    source = f"def order(lots: int, at: {quote}datetime | None{quote}) -> {quote}Missing[int]{quote}: return at"
    names = {}
    exec(compile(source, "<test>", "exec", dont_inherit=True), names)
    assert call(names["order"], {"lots": 1, "at": NOON}) == NOON
    with pytest.raises(TrunklineError, match="PARAMS_INVALID"):
        call(names["order"], {"lots": "1", "at": None})


@dataclass
class Cancelled:
    order: int


@dataclass
class Filled:
    order: int
    price: float


@dataclass
class Expired:
    order: int


@pytest.mark.parametrize("may_use_pydantic", [False, True])
def test_a_union_becomes_the_member_that_fits_best(monkeypatch, may_use_pydantic):
    if not may_use_pydantic:
        monkeypatch.setattr("trunkline._pydantic._module", lambda: None)
    for event in (Filled(7, 99.5), Cancelled(7)):
        assert received(event).json(Cancelled | Filled | None) == event
        assert received([event]).json(list[Cancelled] | list[Filled]) == [event]
    assert received({"order": 7, "price": 1, "new": 0}).json(Cancelled | Filled) == Filled(7, 1)
    assert received([NOON.date(), "soon"]).json(list[date | str]) == [NOON.date(), "soon"]
    assert received([NOON.date(), NOON]).json(list[date | datetime]) == [NOON.date(), NOON]


def test_an_ambiguous_union_is_an_error_without_pydantic(monkeypatch):
    monkeypatch.setattr("trunkline._pydantic._module", lambda: None)
    with pytest.raises(TrunklineError, match=r"BODY_INVALID: .* 0: fits both Cancelled and Expired"):
        received([Expired(7)]).json(list[Cancelled | Expired] | list[Any])


def test_a_decimal_keeps_every_digit_of_a_number():
    digits = "1234.123456789012345678"
    line = received(f'{{"price": {digits}, "weight": {digits}}}').json(Line)
    assert (line.price, line.weight, type(line.weight)) == (Decimal(digits), float(digits), float)
    assert received("[1e-400]").json(list[Decimal]) == [Decimal("1e-400")]


class Shipment(TypedDict):
    due: date
    weight: NotRequired[float]


def test_a_typed_dict_is_passed_unchanged_with_a_warning_if_it_does_not_fit(caplog):
    assert received({"price": "1"}).json(Shipment | Item) == {"price": "1"}
    assert caplog.text == ""
    for body in ({}, {"due": "2030-01-02", "weight": None, "new": 0}):
        assert received(body).json(Shipment) == body
    assert [caplog.text.count(f"{name!r} of Shipment") for name in ("due", "weight")] == [1, 1]


def test_collections_of_plain_values_are_passed_as_json_with_a_warning(caplog):
    def handler(tags: set[str], corner: tuple[int, int] | None, limits: dict[int, float], days: dict[date, int]):
        return tags, corner, limits, days

    params = {"tags": {"b", "a"}, "corner": (1, 2), "limits": {1: 2}, "days": {NOON.date(): 1}}
    for _ in range(2):
        assert call(handler, params) == (["a", "b"], [1, 2], {"1": 2}, {NOON.date(): 1})
    assert caplog.text.count("is passed unconverted") == 3
    assert encode_params({7: 3, 10: 1}) == encode_params({"10": 1, "7": 3})


class Item(TypedDict):
    price: Decimal
    day: date


class Point(NamedTuple):
    x: int
    day: date | None = None


class Days(Page[date]):
    pass


def test_named_tuples_and_generic_bases_are_read():
    assert received([Point(1), [2]]).json(list[Point]) == [Point(1), Point(2)]
    with pytest.raises(TrunklineError, match="BODY_INVALID"):
        received([]).json(Point)
    assert received(Days([NOON.date()])).json(Days) == Days([NOON.date()])


def test_a_subscriber_cannot_replace_a_bound_keyword():
    def named(query: Query, tenant: str):
        return query.symbol, tenant

    def loose(**params):
        return params

    assert call(functools.partial(named, tenant="acme"), Query("A")) == ("A", "acme")
    assert call(functools.partial(named, tenant="acme"), {"query": Query("A")}) == ("A", "acme")
    with pytest.raises(TrunklineError, match="PARAMS_INVALID: the param 'tenant'"):
        call(functools.partial(named, tenant="acme"), {"symbol": "A", "tenant": "other"})
    with pytest.raises(TrunklineError, match=r"PARAMS_INVALID: .* symbol: is missing"):
        call(functools.partial(named, tenant="acme"), {"query": Query("A"), "tenant": "other"})
    for function in (lambda month, tenant: tenant, loose):
        with pytest.raises(TrunklineError, match=r"PARAMS_INVALID: .* 'tenant'"):
            call(functools.partial(function, tenant="acme"), {"month": 1, "tenant": "other"})


def test_an_optional_model_receives_all_params():
    def handler(query: Query | None = None):
        return query

    assert call(handler, Query("A")) == call(handler, {"query": Query("A")}) == Query("A")
    assert call(handler, {}) is call(handler, {"query": None}) is None


def test_a_union_refuses_params_that_its_member_would_ignore():
    @dataclass
    class Everything:
        limit: int = 100
        query: str = ""

    def handler(query=None):
        return query

    handler.__annotations__["query"] = Query | Everything | None
    assert call(handler, {"limit": 5}) == Everything(5)
    assert call(handler, {"query": "text"}) == Everything(query="text")
    with pytest.raises(TrunklineError, match="PARAMS_INVALID"):
        call(handler, {"query": {"limit": 5}})
    for params in ({"symbol": 7}, {"symbol": 7, "limit": 5}, {"filter": {"symbol": "A"}}):
        with pytest.raises(TrunklineError, match=r"PARAMS_INVALID: the param '(symbol|filter)' does not fit"):
            call(handler, params)


def test_a_field_without_init_is_not_lost_silently(caplog):
    @dataclass
    class Invoice:
        total: int = field(init=False, default=0)

    received(Invoice()).json(Invoice)
    assert caplog.text == ""
    assert received({"total": 9}).json(Invoice).total == 0
    assert "Invoice.total is ignored" in caplog.text
