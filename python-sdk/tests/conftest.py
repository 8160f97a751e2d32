import importlib.util
import itertools

import pytest
from support import Dispatcher

from trunkline._errors import warn_once

# Pydantic is optional, so the suite also runs without it.
collect_ignore = [] if importlib.util.find_spec("fastapi") else ["test_pydantic.py"]

_offsets = itertools.count()


@pytest.fixture(scope="session")
def address(tmp_path_factory):
    """The address of a dispatcher that all tests share."""
    dispatcher = Dispatcher(tmp_path_factory.mktemp("dispatcher"))
    yield dispatcher.address
    dispatcher.kill()


@pytest.fixture(autouse=True)
def forget_warnings():
    warn_once.cache_clear()


@pytest.fixture
def n():
    """An offset that gives a test its own service codes in the shared dispatcher."""
    return next(_offsets)


@pytest.fixture
def start_dispatcher(tmp_path):
    """Starts a dispatcher for one test."""
    started = []

    def start(**configuration):
        started.append(Dispatcher(tmp_path, **configuration))
        return started[-1]

    yield start
    for dispatcher in started:
        dispatcher.kill()
