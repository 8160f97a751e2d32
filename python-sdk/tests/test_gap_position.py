"""A reconnect repeats neither a gap nor a response."""

from types import SimpleNamespace

import pytest

from trunkline import _payloads as payloads
from trunkline._position import Position


def connect(position, joined, **accepted):
    start = position.next_start()
    position.begin(payloads.Accepted(epoch=b"epoch", snapshot=True, **accepted), joined)
    return start


@pytest.mark.parametrize("late", [False, True])
def test_a_subscription_resumes_after_the_gap_of_a_source(late):
    position = Position(payloads.Start(payloads.KEPT))
    connect(position, 7, late=late)
    position.end_snapshot(7)
    assert position.own_part(payloads.Gap(count=0, first=8, last=8, reason="source"), 7) is not None
    assert position.next_start().sequence == 8


def test_a_snapshot_after_a_gap_omits_a_delayed_response_that_has_arrived():
    position = Position(payloads.Start(payloads.KEPT))
    connect(position, 17, late=True)
    position.end_snapshot(17)
    received, missed = SimpleNamespace(sequence=22), SimpleNamespace(sequence=23)
    assert position.take_live([received], 17) == [received]
    connect(position, 26, late=True)
    assert position.own_part(payloads.Gap(count=0, first=18, last=25, reason="history"), 26) is not None
    assert position.take_snapshot([received, missed]) == [missed]
