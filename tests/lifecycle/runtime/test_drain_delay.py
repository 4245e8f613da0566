"""Readiness fails for `drain_delay` seconds before anything is stopped."""

import signal

import pytest
import trio

from lifecycle import ConfigInvalid, Runtime, RuntimeConfig, ServiceLifecycle, open_runtime
from transport import ProbeServer


@pytest.mark.parametrize("reason", ["signal", "pre_stop"])
async def test_readiness_fails_before_the_drain_starts(autojump_clock, reason):
    async with open_runtime(RuntimeConfig(drain_delay=500, shutdown_within=3000)) as context:
        service = ServiceLifecycle()
        await service.start(context)
        service.mark_ready()
        if reason == "pre_stop":
            ProbeServer.handlers_(service).actions["/drainz"]()
            await trio.sleep(100)
        signal.raise_signal(signal.SIGTERM)  # after /drainz, it neither restarts nor skips the delay
        await trio.sleep(100)
        assert (service.is_ready, service.is_live, context.stopping.is_set()) == (False, True, False)
        await context.group.spawn(trio.sleep, 1).join()
        await service.wait_for_shutdown()
    request = service.shutdown_request
    assert (request.at, request.end) == pytest.approx((500, 3000), abs=20)
    assert request.reason == context.runtime.report.reason == reason


@pytest.mark.parametrize("second", ["signal", "request"])
async def test_second_signal_or_request_skips_the_delay(autojump_clock, second):
    async with open_runtime(RuntimeConfig(drain_delay=20, on_overrun="wait")) as context:
        signal.raise_signal(signal.SIGTERM)
        await trio.sleep(1)
        if second == "signal":
            signal.raise_signal(signal.SIGTERM)
        else:
            context.runtime.request_shutdown()
        await trio.sleep_forever()
    assert (trio.current_time(), context.deadline.reason) == (1, "signal")
    assert context.deadline.end == (1 if second == "signal" else 30)


@pytest.mark.parametrize("delay", [-1, 29, "5", float("nan")])
def test_invalid_delay_is_refused(delay):
    with pytest.raises(ConfigInvalid, match="drain_delay"):
        Runtime.plan(RuntimeConfig(drain_delay=delay))
