"""Pydantic models, and a provider inside a FastAPI application."""

import asyncio
import contextlib
import threading
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Annotated, Any, Generic, Literal, TypeVar

import fastapi
import pydantic
import pytest
from fastapi import FastAPI
from pydantic import (
    AliasChoices,
    AliasPath,
    BaseModel,
    ConfigDict,
    Field,
    RootModel,
    SecretStr,
    computed_field,
    model_validator,
)
from pydantic.alias_generators import to_camel
from support import KEYED, PLAIN, QUEUE, forever, in_loop, until
from test_models import call, received
from test_undeclared_fields import check_params, check_response
from typing_extensions import TypeAliasType, TypedDict

import trunkline
from trunkline import TrunklineError
from trunkline._same_value import is_same_value


class Query(BaseModel):
    symbol: str = Field(min_length=1)


class Quote(BaseModel):
    model_config = ConfigDict(strict=True)

    symbol: str
    last_price: float = Field(alias="lastPrice")
    at: datetime
    extra: Any = None


@dataclass
class Batch:
    quotes: list[Quote]


NOON = datetime(2030, 1, 2, 12, tzinfo=UTC)
QUOTE = Quote(symbol="A", lastPrice=1.5, at=NOON)


def test_a_model_uses_its_aliases_and_validators():
    assert received(QUOTE).json() == {"symbol": "A", "lastPrice": 1.5, "at": "2030-01-02T12:00:00Z", "extra": None}
    assert received(Batch([QUOTE])).json(Batch) == Batch([QUOTE])
    assert received(RootModel[list[int]]([1])).json(RootModel[list[int]]).root == [1]
    with pytest.raises(TrunklineError, match=r"BODY_INVALID: .* quotes.0.lastPrice: Field required"):
        received({"quotes": [{"symbol": "A"}]}).json(Batch)


def test_a_model_without_a_faithful_encoding_is_rejected():
    with pytest.raises(TrunklineError, match="BODY_INVALID"):
        received(QUOTE.model_copy(update={"extra": object()}))


def test_an_optional_model_reads_aliases_and_refuses_other_params():
    class Paging(BaseModel):
        size: int = Field(10, alias="pageSize")

    def handler(paging: Paging | None = None):
        return paging.size

    assert call(handler, {"pageSize": 5}) == 5
    with pytest.raises(TrunklineError, match="PARAMS_INVALID"):
        call(handler, {"size": 5})


def test_a_model_is_not_mistaken_for_a_list_of_messages(address, n):
    with trunkline.sync.connect(address) as client, pytest.raises(TrunklineError, match="must be a list, not Quote"):
        client.publish_many(QUEUE + n, QUOTE)


def test_constraints_apply_to_params():
    def handler(depth: Annotated[int, Field(gt=0)], note: Annotated[str, {"unhashable": True}] = ""):
        return depth

    assert call(handler, {"depth": 1, "note": "a"}) == 1
    with pytest.raises(TrunklineError, match=r"PARAMS_INVALID: .* depth: Input should be greater than 0"):
        call(handler, {"depth": 0})


@pytest.mark.parametrize("kind", ["async", "blocking"])
@in_loop
async def test_subscribers_of_a_fastapi_application_leave_no_task_or_thread(address, n, kind):
    async def asynchronous(query: Query):
        yield Quote(symbol=query.symbol, lastPrice=1.5, at=NOON)
        await forever()

    def blocking(query: Query):
        yield Quote(symbol=query.symbol, lastPrice=1.5, at=NOON)
        trunkline.cancellation().wait()

    @contextlib.asynccontextmanager
    async def lifespan(_):
        async with trunkline.connect(address) as client:
            client.provide(PLAIN + n)(asynchronous if kind == "async" else blocking)
            yield

    async def visit(symbol):
        async for message in visitor.subscribe(PLAIN + n, Query(symbol=symbol)):
            return message.json(Quote).symbol
        return None

    app = FastAPI(lifespan=lifespan)
    async with app.router.lifespan_context(app), trunkline.connect(address) as visitor:
        before = asyncio.all_tasks() | set(threading.enumerate())
        symbols = [f"S{number}" for number in range(100)]
        assert await asyncio.gather(*map(visit, symbols)) == symbols
        await until(lambda: asyncio.all_tasks() | set(threading.enumerate()) <= before)
        with pytest.raises(TrunklineError, match=r"PARAMS_INVALID: .* symbol: String should have"):
            await visitor.request(PLAIN + n, {"symbol": ""})


def test_a_table_compares_models_by_the_types_and_contents_of_their_fields():
    def quote(extra):
        return Quote(symbol="A", lastPrice=1.5, at=datetime(2030, 1, 2, tzinfo=UTC), extra=extra)

    assert is_same_value(quote([1]), quote([1]))
    assert not is_same_value(quote([1]), quote([True]))


def test_constraints_apply_in_every_spelling():
    def annotated(limit: Annotated[int, fastapi.Query(le=100)] = 10):
        return limit

    def field(limit: int = Field(10, le=100)):
        return limit

    def query(limit: int = fastapi.Query(10, le=100)):
        return limit

    @dataclass
    class Paging:
        limit: int = Field(10, le=100)

    def model(paging: Paging):
        return paging.limit

    for handler in (annotated, field, query, model):
        assert (call(handler, {}), call(handler, {"limit": 7})) == (10, 7)
        with pytest.raises(TrunklineError, match=r"PARAMS_INVALID: .* limit: Input should be less"):
            call(handler, {"limit": 101})
    required = Field(le=100)
    with pytest.raises(TrunklineError, match=r"PARAMS_INVALID: missing .* 'limit'"):
        call(lambda limit=required: limit, {})


def test_pydantic_selects_the_member_of_a_union():
    class Limited(Query):
        limit: int = Field(alias="max")

    assert received({"symbol": "A", "max": 1}).json(Query | Limited) == Limited(symbol="A", max=1)


def test_a_decimal_in_a_model_keeps_every_digit():
    class Balance(BaseModel):
        amount: Decimal
        rate: float

    digits = "1234.123456789012345678"
    balance = received(f'{{"amount": {digits}, "rate": {digits}}}').json(Balance)
    assert (balance.amount, balance.rate) == (Decimal(digits), float(digits))


def test_a_model_that_cannot_be_read_back_is_sent_with_a_warning(caplog):
    class Account(BaseModel):
        read: int | None = Field(None, validation_alias="readId")
        written: int | None = Field(None, serialization_alias="writtenId")
        password: SecretStr | None = None

    class Accounts(BaseModel):
        accounts: list[Account]

    class Named(BaseModel):
        model_config = ConfigDict(populate_by_name=True)
        read: int = Field(1, validation_alias="readId")

    received([QUOTE, Named()])
    assert caplog.text == ""
    for _ in range(2):
        received(Accounts(accounts=[Account(password="x")]))
    assert [caplog.text.count(f"Account.{name} is") for name in ("read", "written", "password")] == [1, 1, 1]


def test_a_subscriber_cannot_set_a_dependency(caplog):
    dependency = fastapi.Depends(lambda: "ada")

    def default(user: str = dependency):
        return user

    def annotated(user: Annotated[str, dependency]):
        return user

    for handler in (default, annotated):
        with pytest.raises(TrunklineError, match=r"PARAMS_INVALID: .* 'user'"):
            call(handler, {"user": "bob"})
    assert "only FastAPI resolves" in caplog.text


def test_a_param_can_be_passed_by_its_alias():
    def handler(start: Annotated[int, fastapi.Query(alias="from")], size: int = Field(10, alias="pageSize")):
        return start, size

    assert call(handler, {"from": 1, "pageSize": 5}) == call(handler, {"start": 1, "size": 5}) == (1, 5)


@in_loop
async def test_a_table_takes_models_as_params_and_rows(address, n):
    class Item(BaseModel):
        sku: str
        price: Decimal

    async def stock(table: trunkline.ProvidedTable, item: Item):
        await table.replace([item], key=lambda row: row.sku)

    async with trunkline.connect(address) as client:
        client.provide_table(KEYED + n)(stock)
        async with client.table(KEYED + n, {"sku": "a", "price": "1.10"}) as seen:
            await seen.ready()
            assert seen == {"a": {"sku": "a", "price": "1.10"}}


T = TypeVar("T")
Many = TypeAliasType("Many", list[T], type_params=(T,))


class User(BaseModel):
    user_name: str = "ada"


class Stored(User):
    secret: str = "x"


class Camel(User, alias_generator=to_camel):
    @computed_field
    def secret(self) -> str:
        return "x"


class Open(User, extra="allow"):
    pass


class Hidden(User):
    secret: str = Field("x", exclude=True)


class Box(BaseModel, Generic[T]):
    item: T


class Tree(BaseModel):
    kind: Literal["tree"] = "tree"
    children: "Sequence[Annotated[Tree | Leaf, Field(discriminator='kind')]]" = ()


class Leaf(Stored):
    kind: Literal["leaf"]


class Row(TypedDict):
    user_name: str


class Aliased(BaseModel, populate_by_name=True):
    size: int = Field(1, validation_alias=AliasChoices("n", AliasPath("page", "size")))


class Migrated(User):
    @model_validator(mode="before")
    @classmethod
    def rename(cls, data):
        return {"user_name": data["old"]}


@pydantic.dataclasses.dataclass
class Crate(Generic[T]):
    item: T


class Trimmed(User):
    @model_validator(mode="before")
    @classmethod
    def rename(cls, data, info):
        return {name.strip(): value for name, value in data.items()}


class Wrapped(User):
    @model_validator(mode="wrap")
    @classmethod
    def rename(cls, data, handler):
        data.pop("old", None)
        return handler(data)


class Constructed(User):
    def __init__(self, old=None, **fields):
        super().__init__(**fields)


@dataclass
class Plain:
    user_name: str


@dataclass
class StoredPlain(Plain):
    secret: str


class Team(BaseModel):
    lead: User | None = None
    others: Sequence[Plain | Row] = ()
    by_name: dict[str, User] = {}


class Custom(BaseModel):
    lead: User
    any_user: pydantic.SerializeAsAny[User]

    @pydantic.field_serializer("lead")
    def link(self, lead):
        return {"href": lead.user_name}


SHORT, FULL = {"user_name": "ada"}, {"user_name": "ada", "secret": "x"}


@pytest.mark.parametrize(
    "case",
    [
        (User, Stored(), SHORT),
        (User, FULL, SHORT),
        (User, Camel(), {"userName": "ada"}),
        (User, Open(secret="x"), SHORT),
        (User, Hidden(), SHORT),
        (Hidden, FULL, SHORT),
        (Open, FULL, FULL),
        (Row, Stored(), SHORT),
        (BaseModel, Stored(), FULL),
        (Crate[User], Crate(Stored()), {"item": SHORT}),
        (Many[User | None], [Stored(), None], [SHORT, None]),
        (Box[User], Box(item=Stored()), {"item": SHORT}),
        (Box[User], Box[User](item=Stored()), {"item": SHORT}),
        (RootModel[list[User]], [Stored()], [SHORT]),
        (Tree, {"children": [{"kind": "tree", "secret": "x"}]}, {"children": [{"kind": "tree"}]}),
        (
            Team,
            Team(lead=Stored(), others=[StoredPlain("ada", "x"), FULL], by_name={"a": Stored()}),
            {"lead": SHORT, "others": [SHORT, SHORT], "by_name": {"a": SHORT}},
        ),
        (Box[User], Box[User].model_construct(item=FULL), {"item": SHORT}),
        (Box[User | Plain], Box[User | Plain](item=Stored()), {"item": SHORT}),
        (Box[User], Box[Stored](item=Stored()), {"item": SHORT}),
        (RootModel[list[User]], RootModel[list[User]].model_construct([FULL]), [SHORT]),
        (Custom, Custom(lead=Stored(), any_user=Stored()), {"lead": {"href": "ada"}, "any_user": FULL}),
        (Box[pydantic.JsonValue], {"item": [{"a": [FULL]}]}, {"item": [{"a": [FULL]}]}),
    ],
)
@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
def test_fields_beyond_the_return_type(caplog, case):
    check_response(caplog, *case)


@pytest.mark.parametrize(
    "case",
    [
        (User, FULL, "secret"),
        (Open, FULL, None),
        (Camel, Camel(), None),
        (Camel, SHORT, "user_name"),
        (list[Aliased], [{"n": 1}, {"size": 1}, {"page": {"size": 1}}], None),
        (Migrated, {"old": "ada"}, None),
        (Trimmed, {" user_name": "ada"}, None),
        (Trimmed, FULL, "secret"),
        (Wrapped, {"old": "ada"}, None),
        (Wrapped, FULL, "secret"),
        (Constructed, {"old": "ada", **SHORT}, None),
        (Constructed, FULL, "secret"),
        (Box[Sequence[User]], {"item": [FULL]}, "secret"),
        (Box[Row], {"item": FULL}, "secret"),
        (Box[dict[str, tuple[User, ...]]], {"item": {"a": [SHORT, FULL]}}, "secret"),
        (RootModel[list[User]], [FULL], "secret"),
        (Tree, {"children": [{"kind": "leaf", "secret": "x"}]}, None),
        (Tree, {"children": [{"kind": "tree", "secret": "x"}]}, "secret"),
    ],
)
def test_undeclared_params(caplog, case):
    check_params(caplog, *case)


def test_a_secret_is_masked_in_a_dictionary_that_stands_for_its_model(caplog):
    class Lock(pydantic.BaseModel):
        name: str
        pin: pydantic.SecretStr | None

    check_response(caplog, Lock, {"name": "a", "pin": "1234"}, {"name": "a", "pin": "**********"})
    check_response(caplog, list[Lock], [{"name": "a", "pin": None}], [{"name": "a", "pin": None}])
