"""Commits each record that it reads, and ends at an error.

Arguments: BOOTSTRAP TOPIC GROUP subscribe|assign transaction|commit
"""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.errors import KafkaError


async def main(bootstrap: str, topic: str, group: str, reads_by: str, commits_by: str) -> None:
    consumer = AIOKafkaConsumer(
        bootstrap_servers=bootstrap,
        group_id=group,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        session_timeout_ms=60_000,
    )
    if reads_by == "subscribe":
        consumer.subscribe([topic])
    async with AIOKafkaProducer(bootstrap_servers=bootstrap, transactional_id=group) as producer, consumer:
        if reads_by == "assign":
            consumer.assign([TopicPartition(topic, 0)])
        async for record in consumer:
            offsets = {TopicPartition(topic, record.partition): record.offset + 1}
            if commits_by == "transaction":
                async with producer.transaction():
                    await producer.send_offsets_to_transaction(offsets, group)
            else:
                await consumer.commit(offsets)
            print("committed", record.value.decode(), flush=True)


try:
    asyncio.run(main(*sys.argv[1:]))
except KafkaError as error:
    print("failed", type(error.__cause__ or error).__name__, flush=True)
