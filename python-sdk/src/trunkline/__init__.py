"""Client for the Trunkline dispatcher. `trunkline.connect` is for asyncio, and `trunkline.sync.connect` blocks."""

from . import sync
from ._client import Client, connect
from ._connection import ConnectOptions
from ._consuming import Consumer, QueueMessage
from ._content import Attribute
from ._deliveries import ConsumeOptions
from ._errors import PublishManyError, TrunklineError, TrunklineTimeoutError
from ._messages import After, Event, Gap, Live, Message, Publication, Request, Response, SnapshotEnd, Stale, Status
from ._publishing import PublishOptions
from ._subscribing import SubscribeOptions, Subscription

__all__ = [
    "After",
    "Attribute",
    "Client",
    "ConnectOptions",
    "ConsumeOptions",
    "Consumer",
    "Event",
    "Gap",
    "Live",
    "Message",
    "Publication",
    "PublishManyError",
    "PublishOptions",
    "QueueMessage",
    "Request",
    "Response",
    "SnapshotEnd",
    "Stale",
    "Status",
    "SubscribeOptions",
    "Subscription",
    "TrunklineError",
    "TrunklineTimeoutError",
    "connect",
    "sync",
]
