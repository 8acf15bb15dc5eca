"""The fixtures `barnabas` and `shared_barnabas`. A failed test gets the log and the report of its cluster."""

import threading
from collections.abc import Generator, Iterator
from typing import Any, NamedTuple

import pytest

from ._cluster import Barnabas, BarnabasForOneTest, SharedBarnabas


class _Use(NamedTuple):
    cluster: Barnabas
    log_start: int = 0
    """The length of the cluster's log before the test."""


_USE = pytest.StashKey[_Use]()
_TIMER = pytest.StashKey[threading.Timer]()
# How long before pytest-timeout ends the process the report is fetched.
_TIMEOUT_MARGIN_S = 1


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "barnabas(nodes, topics, ...): the arguments of `Barnabas` for one test")


@pytest.fixture(scope="session")
def barnabas_settings() -> dict[str, Any]:
    """The arguments of `Barnabas` for all clusters. Override this fixture in conftest.py."""
    return {}


@pytest.fixture(scope="session")
def shared_barnabas(barnabas_settings: dict[str, Any]) -> Iterator[Barnabas]:
    """A cluster for an application that outlives a test. Its records are reset between the tests that use it."""
    with SharedBarnabas(**barnabas_settings) as cluster:
        yield cluster


@pytest.fixture
def barnabas(request: pytest.FixtureRequest, barnabas_settings: dict[str, Any]) -> Iterator[Barnabas]:
    """A new cluster for this test, or the shared one if another fixture of the test uses that."""
    marker = request.node.get_closest_marker("barnabas")
    if "shared_barnabas" in request.fixturenames:
        yield request.getfixturevalue("shared_barnabas")
        return
    arguments, settings = (marker.args, marker.kwargs) if marker else ((), {})
    if settings.keys() & {"reset", "keep_topics"}:
        pytest.fail("reset and keep_topics are for shared_barnabas: set them in barnabas_settings", pytrace=False)
    with BarnabasForOneTest(*arguments, **{**barnabas_settings, **settings}) as cluster:
        request.node.stash[_USE] = _Use(cluster)
        yield cluster
    # By now the names include those that the test has passed to `getfixturevalue`.
    if cluster._lease and "shared_barnabas" in request.fixturenames:
        pytest.fail("with BARNABAS_CONTROL_URL, barnabas and shared_barnabas are the same cluster", pytrace=False)


@pytest.fixture(autouse=True)
def _turn_on_shared_barnabas(request: pytest.FixtureRequest) -> Iterator[None]:
    if "shared_barnabas" not in request.fixturenames:
        yield
        return
    if request.node.get_closest_marker("barnabas"):
        pytest.fail("a marker cannot change the shared cluster: override the fixture barnabas_settings", pytrace=False)
    cluster = request.getfixturevalue("shared_barnabas")
    request.node.stash[_USE] = _Use(cluster, len(cluster.log))
    with cluster.turn():
        yield


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and (use := _use_of(item)):
        report.sections.extend(use.cluster._explanation(use.log_start).items())
    return report


@pytest.hookimpl(optionalhook=True, tryfirst=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Any) -> None:
    """With its method "thread", pytest-timeout prints the captured output and ends the process without any hook."""

    def explain() -> None:
        if use := _use_of(item):
            use.cluster._print_explanation(use.log_start)

    if settings.method == "thread":
        timer = threading.Timer(max(settings.timeout - _TIMEOUT_MARGIN_S, settings.timeout / 2), explain)
        timer.daemon = True
        timer.start()
        item.stash[_TIMER] = timer


@pytest.hookimpl(optionalhook=True, tryfirst=True)
def pytest_timeout_cancel_timer(item: pytest.Item) -> None:
    if timer := item.stash.get(_TIMER, None):
        timer.cancel()


def _use_of(item: pytest.Item) -> _Use | None:
    # The fixture of an application may fail before the turn of the test.
    shared = (getattr(item, "funcargs", None) or {}).get("shared_barnabas")
    return item.stash.get(_USE, _Use(shared) if shared else None)
