"""Realistic bodies, their types, and conversions that are written by hand."""

import json
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Literal, TypedDict

dumps = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


class Status(Enum):
    OPEN = "open"
    PAID = "paid"


@dataclass
class Customer:
    id: int
    name: str
    email: str | None


@dataclass
class Item:
    sku: str
    quantity: int
    price: Decimal


@dataclass
class Card:
    kind: Literal["card"]
    last: str


@dataclass
class Invoice:
    kind: Literal["invoice"]
    days: int


@dataclass
class Order:
    id: str
    customer: Customer
    status: Status
    total: float
    items: list[Item]
    payment: Card | Invoice
    createdAt: datetime
    version: int


class Summary(TypedDict):
    id: str
    total: float
    version: int


def order(n, version=0):
    """Returns an order of about 340 bytes."""
    return {
        "id": str(1_800_000_000_000_000_000 + n),
        "customer": {"id": n % 5000, "name": f"Zoë Müller {n % 5000}", "email": f"customer{n % 5000}@example.com"},
        "status": ["open", "paid"][n % 2],
        "total": (n * 41 % 70_000 + 10) / 100,
        "items": [
            {"sku": f"A-{n * 7 % 8191}", "quantity": 1 + n % 4, "price": n * 3 % 5000 / 100},
            {"sku": f"B-{n * 29 % 8191}", "quantity": 1, "price": 4.95},
        ],
        "payment": {"kind": "card", "last": "4242"} if n % 3 else {"kind": "invoice", "days": 30},
        "createdAt": (datetime(2030, 1, 1, tzinfo=UTC) + timedelta(milliseconds=n * 47_123)).isoformat(),
        "version": version,
    }


def read_order(plain):
    payment = plain["payment"]
    return Order(
        plain["id"],
        Customer(**plain["customer"]),
        Status(plain["status"]),
        plain["total"],
        [Item(each["sku"], each["quantity"], Decimal(str(each["price"]))) for each in plain["items"]],
        (Card if payment["kind"] == "card" else Invoice)(**payment),
        datetime.fromisoformat(plain["createdAt"]),
        plain["version"],
    )


def write_order(typed):
    return vars(typed) | {
        "customer": vars(typed.customer),
        "status": typed.status.value,
        "items": [vars(each) | {"price": str(each.price)} for each in typed.items],
        "payment": vars(typed.payment),
        "createdAt": typed.createdAt.isoformat(),
    }


def order_model():
    """Returns a Pydantic model with the fields of `Order`."""
    import pydantic

    return pydantic.create_model("OrderModel", **{name: (hint, ...) for name, hint in Order.__annotations__.items()})
