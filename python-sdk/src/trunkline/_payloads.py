"""The payloads of control messages, as in `proto/schemas/trunkline.proto`. The order of the fields is significant."""

from dataclasses import dataclass, field

from ._protobuf import Payload

# Values of `Start.from_`.
KEPT, LIVE, AFTER = range(3)


@dataclass
class Hello(Payload):
    nonce: bytes = b""
    instance: bytes = b""
    name: str = ""
    heartbeat_ms: int = 0
    max_message: int = 0
    credit: int = 0
    token: str = field(default="", repr=False)
    features: list[str] = field(default_factory=list)
    previous: bytes = b""
    key: bytes = b""
    proof: bytes = b""
    version: str = ""


@dataclass
class Welcome(Payload):
    nonce: bytes = b""
    instance: bytes = b""
    name: str = ""
    heartbeat_ms: int = 0
    max_message: int = 0
    credit: int = 0
    features: list[str] = field(default_factory=list)
    version: str = ""
    user: str = ""


@dataclass
class Heartbeat(Payload):
    batches: int = 0
    next_bytes: int = 0
    pause_ms: int = 0
    received: int = 0


@dataclass
class Bye(Payload):
    code: str = ""
    message: str = ""
    retryable: bool = False


@dataclass
class Credit(Payload):
    limit: int = 0


@dataclass
class Start(Payload):
    from_: int = 0
    sequence: int = 0
    epoch: bytes = b""
    count: int = 0
    base: int = 0
    empty: bool = False


@dataclass
class Request(Payload):
    request: int = 0
    params: bytes = b""
    filter: str = ""
    return_handler: str = ""
    group: str = ""
    rate: int = 0
    overflow: str = ""
    start: Start | None = None
    window: int = 0
    concurrency: int = 0
    selector: str = ""
    removals: bool = False
    call: bool = False
    state: bool = False
    execution: str = ""
    traceparent: str = ""
    tracestate: str = ""
    command: bool = False
    origin: bytes = b""
    user_verified: bool = False
    accepted_before: bool = False
    next_run: bool = False
    refetch: bool = False
    stream: bytes = b""
    reports_ends: bool = False
    generated_key: bool = False
    repeat: bool = False
    protection: str = ""


@dataclass
class Upstream(Payload):
    params: bytes = b""
    traceparent: str = ""
    tracestate: str = ""
    execution: str = ""
    declared: str = ""


@dataclass
class Cancel(Payload):
    request: int = 0


@dataclass
class Flow(Payload):
    request: int = 0
    room: int = 0
    held: int = 0
    open: bool = False


@dataclass
class Accepted(Payload):
    request: int = 0
    epoch: bytes = b""
    snapshot: bool = False
    resumed: bool = False
    status: str = ""
    late: bool = False
    count: int = 0
    reason: str = ""
    source: bool = False
    answer: bool = False
    partial: bool = False
    table: bool = False
    loading: bool = False
    position: int = 0
    copy: bytes = b""
    events: bool = False
    silent: bool = False
    state: bool = False
    call: bool = False
    no_permanent: bool = False
    skips: bool = False
    quiet: bool = False
    offered_call: bool = False
    paced: bool = False


@dataclass
class Refused(Payload):
    request: int = 0
    code: str = ""
    message: str = ""
    retryable: bool = False
    position: int = 0
    overdue: bool = False
    issues: str = ""


@dataclass
class End(Payload):
    code: str = ""
    message: str = ""
    exit: int | None = None
    retryable: bool = False
    hidden: bool = False
    overdue: bool = False
    issues: str = ""


@dataclass
class Status(Payload):
    state: str = ""
    reason: str = ""
    source: bool = False
    restart: bool = False
    report: bool = False
    silent: bool = False
    accepts: bool = False


@dataclass
class Gap(Payload):
    count: int = 0
    first: int = 0
    last: int = 0
    reason: str = ""
    request: int = 0


@dataclass
class Notice(Payload):
    ranges: list[int] = field(default_factory=list)
    code: str = ""
    message: str = ""


@dataclass
class Offer(Payload):
    codes: list[int] = field(default_factory=list)
    ranges: list[int] = field(default_factory=list)
    declared: bool = False
    calls: list[int] = field(default_factory=list)
    provider: int = 0
    bodies: list[int] = field(default_factory=list)


@dataclass
class PublishRefusal(Payload):
    first: int = 0
    count: int = 0
    code: str = ""
    message: str = ""
    retryable: bool = False


@dataclass
class Published(Payload):
    stored: list[int] = field(default_factory=list)
    refused: list[PublishRefusal] = field(default_factory=list)
    duplicate: bool = False


@dataclass
class Settle(Payload):
    call: int = 0
    ranges: list[int] = field(default_factory=list)
    delay_ms: int = 0
    reason: str = ""
    begun: int = 0
    received: int = 0
    immediate: bool = False
    hand_back: bool = False
    stop: bool = False
    draining: bool = False
    reports_idle: bool = False
    idle: int = 0
    permanent: bool = False
    late: bool = False
    ended: bool = False


@dataclass
class Recall(Payload):
    ranges: list[int] = field(default_factory=list)
    hand_back: bool = False
    awaits_end: bool = False


@dataclass
class Settled(Payload):
    call: int = 0
    failed: list[int] = field(default_factory=list)
    code: str = ""
    message: str = ""


@dataclass
class Again(Payload):
    request: int = 0


@dataclass
class Push(Payload):
    params: bytes = b""
    meta: bytes = b""
    body: bytes = b""
    json: bool = False
    timeout_ms: int = 0
    declared: str = ""
    body_id: int = 0


@dataclass
class Pushed(Payload):
    sequence: int = 0
    subscribed: bool = False
    code: str = ""
    message: str = ""
    retryable: bool = False


@dataclass
class Invalidation(Payload):
    params: bytes = b""
    all: bool = False
    id: int = 0
    transformed: bool = False
    complete: bool = False


@dataclass
class QueryRun(Payload):
    micros: int = 0
    safety: bool = False


@dataclass
class Renew(Payload):
    token: str = field(default="", repr=False)


@dataclass
class Expiry(Payload):
    remaining_ms: int = 0
    code: str = ""
    message: str = ""
    user: str = ""
