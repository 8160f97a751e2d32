"""The session state machine, without a socket or a clock."""

import pytest

from trunkline import _payloads as payloads
from trunkline._content import Content
from trunkline._session import Session
from trunkline._version import VERSION
from trunkline._wire import Route, Type, encode_message, split_batch


def control(kind, payload):
    return encode_message(kind, Route(), Content(0, b"", payload.encode()))


class Host:
    def __init__(self):
        self.batches = []
        self.session = Session(self, payloads.Hello(nonce=b"n", heartbeat_ms=1000, max_message=1 << 24, credit=4096))

    def welcome(self, nonce=b"n", version=VERSION):
        welcome = payloads.Welcome(nonce, heartbeat_ms=1000, credit=100, version=version)
        self.session.receive(control(Type.WELCOME, welcome))
        return self.session

    def write(self, batch):
        self.batches.append(split_batch(batch, 1 << 24))

    def ignore(self, *_):
        pass

    schedule_flush = on_open = on_message = on_credit = on_end = ignore


def test_a_dispatcher_of_an_older_major_version_gets_a_bye():
    for reported, shown in (("", "1.x"), ("1.9.0", "1.9.0")):
        host = Host()
        session = host.welcome(version=reported)
        assert (session.is_open, session.ended_by.code) == (False, "VERSION_UNSUPPORTED")
        assert f"runs Trunkline {shown}, but this process runs {VERSION}" in session.ended_by.message
        assert [frame.type for batch in host.batches for frame in batch] == [Type.BYE]
    assert all(Host().welcome(version=version).is_open for version in ("2.0.0", "2.7.1", "10.0.0"))


def test_a_welcome_for_another_hello_is_ignored():
    host = Host()
    assert not host.welcome(b"other").is_open
    assert host.welcome().is_open


def test_a_mark_is_answered_with_its_sequence():
    host = Host()
    session = host.welcome()
    session.receive(encode_message(Type.MARK, Route(sequence=7, generation=1), Content(0, b"", b"")))
    session.flush()
    assert [(each.type, each.route) for each in host.batches[-1]] == [(Type.MARKED, Route(sequence=7))]


def test_a_bye_of_another_version_is_final():
    session = Host().session
    bye = bytearray(control(Type.BYE, payloads.Bye(retryable=True)))
    bye[4] = 2
    session.receive(bytes(bye))
    assert (session.ended_by.code, session.ended_by.retryable) == ("VERSION_UNSUPPORTED", False)


def test_a_malformed_batch_is_counted_and_a_repeated_welcome_is_not():
    host = Host()
    host.welcome().receive(b"short")
    session = host.welcome()
    session.receive(control(Type.HEARTBEAT, payloads.Heartbeat(1)))
    assert session.is_open
    session.receive(control(Type.HEARTBEAT, payloads.Heartbeat(1)))
    assert (session.ended_by.code, host.batches[-1][0].type) == ("SESSION_LOST", Type.RESET)


@pytest.mark.parametrize(("next_bytes", "ticks"), [(0, 3), (2_560_000, 13)])
def test_a_silent_dispatcher_times_out_later_if_it_announced_a_large_batch(next_bytes, ticks):
    session = Host().welcome()
    session.receive(control(Type.HEARTBEAT, payloads.Heartbeat(0, next_bytes)))
    for _ in range(ticks):
        session.tick()
    assert session.is_open
    session.tick()
    assert not session.is_open


def test_a_large_message_is_announced_and_has_its_own_batch():
    host = Host()
    session = host.welcome()
    session.send(Type.OFFER, payloads.Offer([1]))
    session.send_data(encode_message(Type.PUBLISH, Route(1), Content(0, b"", bytes(1 << 20))))
    session.flush()
    assert [[each.type for each in batch] for batch in host.batches] == [[Type.OFFER], [Type.HEARTBEAT], [Type.PUBLISH]]
    assert payloads.Heartbeat.decode(host.batches[1][0].body) == payloads.Heartbeat(1, 32 + (1 << 20))
