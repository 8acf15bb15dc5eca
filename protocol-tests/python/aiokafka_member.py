"""aiokafka: aiokafka_member.py BOOTSTRAP TOPIC GROUP; member.py describes its output."""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, ConsumerRebalanceListener
from aiokafka.errors import KafkaError

import tls
from aiokafka_stop import stop_consumer
from member import SESSION_TIMEOUT_MS, EventPrinter

BOOTSTRAP, TOPIC, GROUP = sys.argv[1:4]


class Listener(ConsumerRebalanceListener):
    def __init__(self, events):
        self.events = events

    async def on_partitions_assigned(self, assigned):
        self.events.assigned(one.partition for one in assigned)

    async def on_partitions_revoked(self, revoked):
        self.events.revoked(one.partition for one in revoked)


async def main():
    events = EventPrinter()
    consumer = AIOKafkaConsumer(
        bootstrap_servers=BOOTSTRAP,
        **tls.aiokafka(),
        group_id=GROUP,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        session_timeout_ms=SESSION_TIMEOUT_MS,
        heartbeat_interval_ms=500,
        max_poll_records=20,
    )
    consumer.subscribe([TOPIC], listener=Listener(events))
    await consumer.start()
    while events.is_running():
        # Print all records before the next await, during which a rebalance may revoke partitions.
        batches = await consumer.getmany(timeout_ms=100)
        for partition, records in batches.items():
            for record in records:
                events.got(partition.partition, record.offset, record.value)
        for partition, records in batches.items():
            end = records[-1].offset + 1
            try:
                await consumer.commit({partition: end})
                events.committed(partition.partition, end)
            except KafkaError as error:
                events.note(f"a commit failed: {error}")
    await stop_consumer(consumer)
    events.note("closed")


asyncio.run(main())
