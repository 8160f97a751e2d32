"""Client for the Trunkline dispatcher. `trunkline.connect` is for asyncio, and `trunkline.sync.connect` blocks."""

from . import sync
from ._cancellation import Cancellation, cancellation
from ._client import Client, command, connect, push
from ._commands import execution
from ._connection import ConnectionState, ConnectOptions
from ._consuming import Consumer, QueueMessage
from ._content import Attribute
from ._deliveries import ConsumeOptions
from ._errors import PermanentError, PublishManyError, TrunklineError, TrunklineTimeoutError
from ._messages import After, Event, Gap, Live, Message, Publication, Request, Response, SnapshotEnd, Stale, Status
from ._provided_table import ProvidedTable
from ._publishing import PublishOptions
from ._purging import PurgeResult
from ._pushing import PushOptions, PushResult
from ._queues import GroupInfo, PeekedMessage, QueueInfo, Queues, RedriveResult
from ._subscribing import SubscribeOptions, Subscription
from ._table_state import TableOptions, TableStatus
from ._tables import Table
from ._trace import trace_context
from ._users import user

__all__ = [
    "After",
    "Attribute",
    "Cancellation",
    "Client",
    "ConnectOptions",
    "ConnectionState",
    "ConsumeOptions",
    "Consumer",
    "Event",
    "Gap",
    "GroupInfo",
    "Live",
    "Message",
    "PeekedMessage",
    "PermanentError",
    "ProvidedTable",
    "Publication",
    "PublishManyError",
    "PublishOptions",
    "PurgeResult",
    "PushOptions",
    "PushResult",
    "QueueInfo",
    "QueueMessage",
    "Queues",
    "RedriveResult",
    "Request",
    "Response",
    "SnapshotEnd",
    "Stale",
    "Status",
    "SubscribeOptions",
    "Subscription",
    "Table",
    "TableOptions",
    "TableStatus",
    "TrunklineError",
    "TrunklineTimeoutError",
    "cancellation",
    "command",
    "connect",
    "execution",
    "push",
    "sync",
    "trace_context",
    "user",
]
