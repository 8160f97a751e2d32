"""Purging a queue with a filter."""

import pytest
from support import QUEUE, in_loop

import trunkline
from trunkline import Publication, PurgeResult, TrunklineError

JOBS = [Publication(body, key="other" if body % 2 else "acme") for body in range(4)]
HALF = PurgeResult(purged=2, examined=4, skipped=0, remaining=0)


@in_loop
async def test_a_purge_deletes_the_matching_messages(address, n):
    async with trunkline.connect(address) as client:
        await client.publish_many(QUEUE + n, JOBS)
        for filter, code in (("", "FILTER_INVALID"), (" ", "FILTER_INVALID"), (None, "OPTION_INVALID")):
            with pytest.raises(TrunklineError, match=code):
                await client.queues.purge_matching(QUEUE + n, filter)
        with pytest.raises(TrunklineError, match="OPTION_INVALID"):
            await client.queues.purge_matching(QUEUE + n, "true", dry_run="no")
        progress = []
        assert await client.queues.purge_matching(QUEUE + n, 'key == "acme"', dry_run=True) == HALF
        assert await client.queues.purge_matching(QUEUE + n, 'key == "acme"', on_progress=progress.append) == HALF
        assert (progress[-1], [each.body for each in await client.queues.peek(QUEUE + n)]) == (HALF, [1, 3])


def test_a_blocking_purge_deletes_the_matching_messages(address, n):
    with trunkline.sync.connect(address) as client:
        client.publish_many(QUEUE + n, JOBS)
        progress = []
        assert client.queues.purge_matching(QUEUE + n, 'key == "acme"', dry_run=True) == HALF
        assert client.queues.purge_matching(QUEUE + n, 'key == "acme"', on_progress=progress.append) == HALF
        assert (progress[-1], [each.body for each in client.queues.peek(QUEUE + n)]) == (HALF, [1, 3])
