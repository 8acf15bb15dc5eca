"""Stops a consumer of aiokafka."""

import asyncio
import contextlib

from aiokafka import AIOKafkaConsumer


async def stop_consumer(consumer: AIOKafkaConsumer) -> None:
    """Leaves the group and ends the fetches.

    After it has left the group, aiokafka 0.15 cancels its fetches. If one of them has not begun yet, or pauses after a
    failure such as a restart of the broker, then the cancellation escapes from stop().
    """
    with contextlib.suppress(asyncio.CancelledError):
        await consumer.stop()
